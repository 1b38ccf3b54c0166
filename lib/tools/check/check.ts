// Implements `starling check`. The `*-facts` modules probe the machine and its peers, and `check-results.ts` turns the
// results into advice.

import { setTimeout as delay } from 'node:timers/promises'
import {
  containerdCheck,
  hostsFolderOf,
  sharesCriImages,
} from '../../adapters/containerd-config/containerd-check.ts'
import { firstReadable } from '../../adapters/containerd-config/containerd-files.ts'
import { askContainerd, askHostsSupport } from '../../adapters/containerd-config/running-containerd.ts'
import { type ConfigureResult, planHostsChange } from '../../adapters/hosts-toml/configure.ts'
import { refusedPulls } from '../../adapters/hosts-toml/hosts-coverage.ts'
import { readHosts } from '../../adapters/hosts-toml/hosts-folder.ts'
import { isGenerated } from '../../adapters/hosts-toml/hosts-lookup.ts'
import { ownerOf } from '../../adapters/hosts-toml/hosts-toml.ts'
import { readRegistries } from '../../base/config/config-files.ts'
import { mirrorUrl } from '../../base/config/mirror-url.ts'
import { rancherFiles, rancherLines } from '../../base/config/rancher-registries.ts'
import type { RegistriesPlan } from '../../base/config/registries-file.ts'
import { advice } from '../../base/core/advice.ts'
import { type CheckLine, type CheckResult, finding, ok, warning, wrong } from '../../base/core/check-line.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import type { CredentialSet } from '../../base/core/credentials.ts'
import { describeError } from '../../base/core/errors.ts'
import { secondEntryHeader } from '../../base/core/mirror-header.ts'
import type { StatusView } from '../../base/core/ops-view.ts'
import type { CodeOf } from '../../base/core/problems.ts'
import { canonicalRegistry } from '../../base/core/reference.ts'
import { isMissing } from '../../base/system/is-missing.ts'
import { ownEndpoints } from '../../cluster/network/addresses.ts'
import { machineAddresses } from '../../cluster/network/machine-addresses.ts'
import { isJoinedConfig, readSharedRegistries } from '../../cluster/supervisor/shared-registries.ts'
import { loadCredentials } from '../../cluster/trust/files.ts'
import { readKubeletFiles } from '../../cluster/trust/kubelet-files.ts'
import { diskProblems, diskSpaceOf } from '../../images/copies/disk-watch.ts'
import { mirrorCertificateFault } from '../../node/status/mirror-certificate.ts'
import { certificatesOf } from '../../node/status/node-status.ts'
import { bootLines } from './boot-check.ts'
import {
  bootstrapResult,
  certificatesResult,
  challengeResult,
  clockResult,
  contentResult,
  peersResult,
  portResult,
  serversResult,
  udpResult,
} from './check-results.ts'
import { contentFacts } from './content-facts.ts'
import { embeddedMirrorLines } from './embedded-check.ts'
import { exclusionLines } from './exclusion-check.ts'
import { nerdctlLines } from './nerdctl-check.ts'
import {
  askNode,
  bootstrapFacts,
  type NodeAnswers,
  type NodeQuestions,
  peerFacts,
  portFacts,
  udpFacts,
} from './node-facts.ts'
import { privateLines } from './private-check.ts'
import { openRegistryClient } from './registry-client.ts'
import { serverFacts, serverPortFacts } from './server-facts.ts'
import { tagLines } from './tags-check.ts'

export interface CheckOptions {
  /** Path of containerd's configuration. By default, the usual locations are searched. */
  readonly containerdConfig?: string | undefined
  readonly nowMs: number
  readonly ops: NodeQuestions
}

const maxAskedRegistries = 16
/** A node probes one peer per second, and tries TCP after UDP has failed. */
const udpSampleMs = 5_000

/** The problem code to report if a check throws, by the name of the check. */
const failureCodes: Readonly<Record<string, CodeOf<'error'>>> = {
  certificates: 'CERTIFICATE_INVALID',
  content: 'STORE_UNAVAILABLE',
  'hosts.toml': 'HOSTS_BROKEN',
  containerd: 'CONTAINERD_CONFIG_INVALID',
}

/** Checks everything that a node needs to share images, without changing anything. Each probe times out after 3 s. */
export async function checkNode(config: NodeConfig, options: CheckOptions): Promise<CheckLine[]> {
  const lines: CheckLine[] = []
  const look = async (what: string, act: () => Promise<CheckResult | readonly CheckLine[]>) => {
    const found = await act().catch((error: unknown) =>
      wrong(failureCodes[what] ?? 'CHECK_FAILED', describeError(error)),
    )
    if ('verdict' in found) lines.push({ what, ...found })
    else lines.push(...found)
  }
  let credentials: CredentialSet | undefined
  await look('certificates', async () => {
    if (isJoinedConfig(config) && (await isMissing(config.trust.psk)))
      return warning(
        'CERTIFICATE_MISSING',
        'no certificates yet: the node generates them or gets them from a server when it starts',
      )
    // The node keeps using its last valid copy, so only the kubelet's own files show a failed renewal.
    if (config.trustKubelet !== undefined)
      await readKubeletFiles(config.trustKubelet, config.node.name, options.nowMs)
    credentials = await loadCredentials(config.trust, config.node.name, options.nowMs)
    const rejected = mirrorCertificateFault(config, credentials, options.nowMs)
    return rejected ?? certificatesResult(certificatesOf(credentials), options.nowMs)
  })
  let node: NodeAnswers | undefined
  await look('node', async () => {
    const asked = await askNode(options.ops)
    if (typeof asked !== 'string') node = asked
    return nodeLines(config, credentials, asked, options.ops)
  })
  // Prefer the running node's findings, because its service may have less access than this shell.
  const { containerd, store: seen } = (options.containerdConfig === undefined && node?.status) || {}
  await look('servers', async () => {
    const servers = await serverFacts(config)
    return servers === undefined ? [] : serversResult(servers)
  })
  let contentPath: string | undefined
  await look('content', async () => {
    const [place, problem] = await contentFacts(config.store)
    contentPath = place
    return contentResult(config.store.type, place, containerd === undefined ? problem : seen?.contentProblem)
  })
  await look('disk', () => diskCheck(config.dataDir, contentPath))
  const registries = await readSharedRegistries(config).catch((error: unknown) => {
    lines.push({ what: 'registries.yaml', ...wrong('CONFIG_REJECTED', describeError(error)) })
    return undefined
  })
  if (registries !== undefined) {
    await look('hosts.toml', () => hostsLines(config, registries))
    await look('registries.yaml', async () =>
      registries.warnings.map((error) => ({
        what: 'registries.yaml',
        ...warning('CONFIG_INEFFECTIVE', error.format()),
      })),
    )
    await look('tags', () => tagLines(config, registries))
    await look('private', () => privateLines(config, registries, options.ops, node?.status))
    lines.push(...exclusionLines(config, registries.mirrors))
    await look('K3s or RKE2', () => rancherCheck(config, registries))
    await look('embedded mirror', () => embeddedMirrorLines(config, registries, options.ops))
    await look('passwords', () => passwordLines(config, registries))
  }
  const { store } = config
  if (store.type === 'containerd')
    await look('nerdctl', () => nerdctlLines(async () => (await askContainerd(store.socket)).version))
  if (store.type === 'containerd' && sharesCriImages(store)) {
    const place = {
      socket: store.socket,
      certsDir: hostsFolderOf(config),
      file: options.containerdConfig,
      lazyPulls: config.transfer.lazyPulls,
      retainLayers: config.retainLayers,
    }
    const containerdChecks = containerd?.filter(
      ({ what }) => !['certificates', 'content', 'hosts.toml'].includes(what),
    )
    await look('containerd', async () => containerdChecks ?? (await containerdCheck(place)))
  }
  return node === undefined ? lines : [...lines, ...remainingProblems(node.status, lines)]
}

/** Lists the running node's problems that no earlier check has reported. */
function remainingProblems({ problemDetails, containerd = [] }: StatusView, lines: readonly CheckLine[]) {
  const covered = new Set([...lines, ...containerd].map(({ code }) => code))
  return problemDetails
    .filter(({ code }) => !covered.has(code))
    .map(({ code, message, fix }) => ({ what: 'status', ...finding(code, message), fix }))
}

async function nodeLines(
  config: NodeConfig,
  credentials: CredentialSet | undefined,
  asked: NodeAnswers | string,
  ops: NodeQuestions,
): Promise<CheckLine[]> {
  const node = typeof asked === 'string' ? undefined : asked
  const facts = [...(await portFacts(config, node)), ...(await serverPortFacts(config, node))]
  const ports = facts.map((port) => ({ what: 'port', ...portResult(port) }))
  if (node === undefined) {
    // A node that joins a server gets its bootstrap peers from that server.
    const joinsThroughServer = config.bootstrap.length === 0 && isJoinedConfig(config)
    const others = joinsThroughServer ? undefined : bootstrapResult(await bootstrapFacts(config))
    return [
      { what: 'node', ...warning('NODE_NOT_RUNNING', String(asked)) },
      ...ports,
      ...(others === undefined ? [] : [{ what: 'other nodes', ...others }]),
    ]
  }
  const { sharing, contacts = [], problemDetails } = node.status
  const codeOf = (text: string) => problemDetails.find(({ message }) => message === text)?.code
  const { active, reason } = sharing
  const state = active
    ? ok(`the node is running and ${reason}`)
    : finding(codeOf(reason) ?? 'SHARING_OFF', reason)
  if (!active) return [{ what: 'node', ...state }, ...ports]
  const [peers, boot] = await Promise.all([
    peerFacts(node.peers, credentials, ownEndpoints(config.p2p.listen, machineAddresses())),
    bootLines(config, node.peers),
  ])
  return [
    { what: 'node', ...state },
    ...ports,
    ...contacts.map((detail) => ({
      what: 'other nodes',
      ...finding(codeOf(detail) ?? 'PEER_DOWN', detail),
      // A failed connection to one peer is an error only if no other peer responds.
      verdict: peers.length > 0 ? ('warning' as const) : ('wrong' as const),
    })),
    ...(peers.length === 0 && contacts.length > 0
      ? []
      : [{ what: 'other nodes over TCP', ...peersResult(peers, config.bootstrap.length > 0) }]),
    { what: 'other nodes over UDP', ...(await currentUdpResult(config, node, ops)) },
    ...boot,
    { what: 'clock', ...clockResult(peers) },
  ]
}

/** The node's counters cover its entire uptime and may show a past fault, so a new sample must confirm any problem. */
async function currentUdpResult(
  config: NodeConfig,
  node: NodeAnswers,
  ops: NodeQuestions,
): Promise<CheckResult> {
  const overall = udpFacts(config, node)
  const result = udpResult(overall)
  if (!overall.available || (result.verdict === 'ok' && overall.tcpOnly === 0)) return result
  await delay(udpSampleMs)
  const recent = udpResult(udpFacts(config, { ...node, metrics: await ops.metrics() }, node.metrics))
  // Nodes with different keys stop sending datagrams for a while, which looks like a firewall.
  return recent.code === 'UDP_BLOCKED' && result.code === 'PEER_PSK_MISMATCH' ? result : recent
}

/** Returns lines only for disks that are nearly full. */
async function diskCheck(dataDir: string, contentPath: string | undefined): Promise<CheckLine[]> {
  const usages = [
    await diskSpaceOf({ disk: 'data', path: dataDir }),
    contentPath === undefined ? undefined : await diskSpaceOf({ disk: 'content', path: contentPath }),
  ]
  return diskProblems(usages.flatMap((usage) => usage ?? [])).map(({ code, message }) => ({
    what: 'disk',
    ...finding(code, message),
  }))
}

async function hostsLines(config: NodeConfig, registries: RegistriesPlan): Promise<CheckLine[]> {
  if (hostsFolderOf(config) === undefined && !(await hasOwnHosts(config.certsDir))) {
    const detail = 'not used, because containerd is configured for registry.plainListen by other means'
    return [{ what: 'hosts.toml', ...ok(detail) }]
  }
  const { result, notes } = await planHostsChange({
    config,
    registries,
    dryRun: true,
    askHostsSupport: () => askHostsSupport(config),
  })
  // Files that make containerd fail pulls are reported before merely outdated ones.
  const isOutdated = result.changes.length > 0 || result.refused.length > 0
  const refused = isOutdated ? await refusedPulls(config.certsDir, registries) : undefined
  // The notes already cover files that Starling does not manage.
  const files =
    refused === undefined || refused.isForeign ? hostsResult(result) : wrong('HOSTS_BROKEN', refused.reason)
  return [
    { what: 'hosts.toml', ...files },
    ...notes.map(({ verdict, error }) => ({
      what: error.position?.file === registries.file ? 'registries.yaml' : 'hosts.toml',
      ...finding(verdict === 'wrong' ? 'HOSTS_BROKEN' : 'CONFIG_INEFFECTIVE', error.format()),
    })),
  ]
}

async function hasOwnHosts(certsDir: string): Promise<boolean> {
  const found = await readHosts(certsDir).catch(() => [])
  return found.some(({ hosts }) => isGenerated(hosts))
}

function hostsResult({ changes, refused, certsDir }: ConfigureResult): CheckResult {
  const [first] = refused
  if (first !== undefined) return wrong('HOSTS_BROKEN', `${first.folder}: ${first.reason}; ${first.hint}`)
  if (changes.length === 0) return ok(`${certsDir} is up to date`)
  const files = changes.length === 1 ? '1 file' : `${changes.length} files`
  // Pulls use the mirror without that entry too. Starling only cannot see that containerd has failed at the registry.
  const gainsSecondEntry = ({ before, after }: ConfigureResult['changes'][number]) =>
    before !== undefined &&
    ownerOf(before) !== 'foreign' &&
    !before.includes(secondEntryHeader) &&
    after?.includes(secondEntryHeader)
  if (changes.every(gainsSecondEntry))
    return warning(
      'HOSTS_INCOMPLETE',
      `the mirror's second entry, which resolveTags: current uses in an outage, is missing from ${files} in ${certsDir}; ${advice.configure()}`,
    )
  return wrong('HOSTS_OUTDATED', `${certsDir} is out of date, ${files} would change; ${advice.configure()}`)
}

async function rancherCheck(config: NodeConfig, registries: RegistriesPlan): Promise<CheckLine[]> {
  const file = await firstReadable(rancherFiles)
  if (file === undefined) return []
  return rancherLines(
    await readRegistries({ registries: file }),
    registries,
    mirrorUrl(config.registry.listen),
  )
}

async function passwordLines(config: NodeConfig, registries: RegistriesPlan): Promise<CheckLine[]> {
  const hosts = Object.entries(registries.hosts).filter(
    ([host, { authorization }]) => host !== '*' && authorization !== undefined,
  )
  const lines: CheckLine[] = []
  using client = openRegistryClient(config, registries)
  // Only hosts that containerd contacts are queried. A host can have credentials without being one of them.
  const names = [
    ...registries.entries.map(({ registry }) => registry),
    ...hosts.map(([host]) => canonicalRegistry(host)),
  ]
  const used = hosts.length === 0 ? [] : await Promise.all(names.map((name) => client.hostsOf(name)))
  for (const [host] of hosts.slice(0, maxAskedRegistries)) {
    const reached = host === 'docker.io' ? 'registry-1.docker.io' : host
    const target = used.flat().find((candidate) => URL.parse(candidate?.url ?? '')?.host === reached)
    lines.push({ what: 'password', ...challengeResult(host, target && (await client.challengeOf(target))) })
  }
  return lines
}
