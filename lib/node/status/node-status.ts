import { X509Certificate } from 'node:crypto'
import type { HostsTomlSync } from '../../config/hosts/hosts-toml-sync.ts'
import type { SettingsWatcher } from '../../config/settings-watcher.ts'
import { resolveTagsOf } from '../../config/tag-policy.ts'
import type { NodeConfig } from '../../core/config.ts'
import type { CredentialSet } from '../../core/credentials.ts'
import type { ReadyView, StatusView } from '../../core/ops-view.ts'
import { formatEndpoint, type Member } from '../../core/peer.ts'
import { someOf } from '../../core/some-of.ts'
import type { ImagesFolder } from '../../import/images-folder.ts'
import { accusationView, quarantineLines, quarantineView } from '../../routing/quarantine/view.ts'
import type { Keeper } from '../../spread/keeper.ts'
import { pinProblem } from '../../stores/containerd/pins.ts'
import type { ClusterAgent } from '../../supervisor/cluster-agent.ts'
import { version } from '../../system/version.ts'
import type { UpstreamReach } from '../../upstream/upstream-reach.ts'
import type { CopyGuard } from '../copy-guard.ts'
import { type DiskWatch, diskLines } from '../disk-watch.ts'
import type { Mirror } from '../mirror.ts'
import type { PeerNetwork } from '../peer-network-parts.ts'
import { certificateLines } from './certificate-lines.ts'
import { contactLines } from './contact-lines.ts'
import { type ContainerdSources, containerdView, costLines, passedBy } from './containerd-view.ts'
import { disputeLines } from './disputes.ts'
import { privateProblems } from './private-problems.ts'
import { sharedKeyLine } from './shared-keys.ts'
import { silenceLine } from './silence-line.ts'

export interface StatusSources extends ContainerdSources {
  readonly startedMs: number
  readonly imports: ImagesFolder
  readonly settings: SettingsWatcher
  readonly hosts: Pick<HostsTomlSync, 'problem' | 'unasked'>
  readonly role: 'agent' | 'server'
  /** Present where the node has joined servers or is one. */
  readonly cluster: Pick<ClusterAgent, 'view' | 'sharingAllowed'> | undefined
  /** Problems with joining, replication and certificate renewal. */
  readonly clusterProblems: () => readonly string[]
  /** Reports whether this node is a clone of another one. */
  readonly copies: Pick<CopyGuard, 'problem'>
  /** Present on a server. */
  readonly keeper: Pick<Keeper, 'view' | 'problems'> | undefined
  /** Whether a server or the revocation list reports this node as revoked. */
  readonly isSelfRevoked: () => boolean
  readonly disks: Pick<DiskWatch, 'rooms'>
  readonly upstream: Pick<UpstreamReach, 'unreachable'>
  readonly mirror: Pick<Mirror, 'network' | 'registryAddresses' | 'problem'>
}

export function statusView(sources: StatusSources): StatusView {
  const { settings, mirror, credentials, clock, startedMs } = sources
  const { config } = settings.current()
  const network = sources.mirror.network()
  const certificates = certificatesOf(credentials.current())
  const containerd = containerdView(sources)
  const keep = sources.keeper?.view()
  const misconfigured = privateProblems(settings.current(), network)
  return {
    name: config.node.name,
    peerId: credentials.current().peerId,
    version,
    role: sources.role,
    zone: config.node.zone,
    startedAt: new Date(startedMs).toISOString(),
    uptimeMs: Math.max(0, clock.wallMs() - startedMs),
    sharing: { active: network !== undefined, reason: sharingReason(sources) },
    ...tagsOf(config),
    ...privateOf(sources),
    ...(misconfigured.length === 0 ? {} : { privateProblems: misconfigured }),
    registryListen: mirror.registryAddresses().map(formatEndpoint),
    p2pListen: (network?.host.listening() ?? []).map(formatEndpoint),
    udp: network?.udp.available() ?? false,
    store: network?.store.status() ?? {
      kind: config.store.type,
      state: 'stopped',
      version: undefined,
      problem: undefined,
      sinceMs: startedMs,
    },
    members: countStates(network?.membership.members() ?? []),
    connections: network?.host.connections().length ?? 0,
    registries: network?.catalog.summaries() ?? [],
    certificates: certificates.map(({ name, notAfterMs }) => ({
      name,
      notAfter: new Date(notAfterMs).toISOString(),
    })),
    imports: sources.imports.view(),
    ...(sources.cluster === undefined ? {} : { cluster: sources.cluster.view() }),
    ...(keep === undefined ? {} : { keep }),
    flights: network?.flights.views() ?? [],
    ...(network === undefined ? {} : { quarantine: quarantineOf(network) }),
    ...(containerd === undefined ? {} : { containerd }),
    contacts: contactsOf(sources),
    problems: [
      ...problemsOf(sources, certificates, containerd),
      ...misconfigured.map(({ detail }) => detail),
    ],
  }
}

function tagsOf(config: NodeConfig): Pick<StatusView, 'resolveTags'> {
  const keys = Object.keys(config.resolveTags ?? {})
  if (keys.length === 0) return {}
  return { resolveTags: Object.fromEntries(keys.map((key) => [key, resolveTagsOf(config, key)])) }
}

/** The `private` setting. `open` lists the air-gapped registries, which cannot authorize pulls. */
function privateOf({ settings, mirror }: StatusSources): Pick<StatusView, 'private'> {
  const { config, privateRule } = settings.current()
  const { private: images = [] } = config
  if (images !== 'auto') return images.length === 0 ? {} : { private: { images, open: [] } }
  const network = mirror.network()
  const unasked = (network?.catalog.registries() ?? []).filter((name) => privateRule?.(name) === undefined)
  return {
    private: { images, open: [...new Set([...unasked, ...(network?.openness.absent() ?? [])])].sort() },
  }
}

function quarantineOf({ quarantine }: PeerNetwork): NonNullable<StatusView['quarantine']> {
  return {
    peers: quarantine.current().map(quarantineView),
    by: quarantine.accusations().map(accusationView),
  }
}

export function readyView(sources: StatusSources): ReadyView {
  const network = sources.mirror.network()
  if (network === undefined) {
    const problem = sources.copies.problem() ?? sources.mirror.problem()
    return { ready: problem === undefined, reasons: problem === undefined ? [] : [problem] }
  }
  const reasons: string[] = []
  const passed = passedBy(containerdView(sources))
  const store = network.store.status()
  if (store.state !== 'connected') reasons.push(`the store is not connected: ${store.problem ?? store.state}`)
  else if (!network.hasInventory()) reasons.push('the store is still being listed')
  return { ready: reasons.length === 0, reasons, ...(passed === undefined ? {} : { passedBy: passed }) }
}

function sharingReason(sources: StatusSources): string {
  const { config, mirrors } = sources.settings.current()
  const { names, wildcard } = mirrors
  const problem = sources.copies.problem() ?? sources.mirror.problem()
  if (problem !== undefined) return problem
  if (sources.cluster?.sharingAllowed.current() === false) {
    return 'embedded-registry is off on the servers: nothing is shared and no port is open, regardless of registries.yaml'
  }
  if (sources.mirror.network() === undefined) {
    return `${config.registries} lists no registry under mirrors: nothing is shared and no port is open`
  }
  const all = wildcard ? ['every registry in use'] : []
  return `mirrors ${[...(names.length > 0 ? [someOf(names, 10)] : []), ...all].join(', ')}`
}

function countStates(members: readonly Member[]): StatusView['members'] {
  const counts = { alive: 0, suspect: 0, stalled: 0, dead: 0, left: 0 }
  for (const member of members) counts[member.state] += 1
  return counts
}

/** Returns the expiry time of each of the node's certificates. */
export function certificatesOf(set: CredentialSet): { name: string; notAfterMs: number }[] {
  const { serving, client, serverCaPem, clientCaPem } = set
  const all = {
    serving: serving.certPem,
    client: client.certPem,
    'server-ca': serverCaPem,
    'client-ca': clientCaPem,
  }
  return Object.entries(all).map(([name, pem]) => ({
    name,
    notAfterMs: new X509Certificate(pem).validToDate.getTime(),
  }))
}

/** The log and `starling check` show the warnings beyond this limit. */
const maxFileWarnings = 5

function problemsOf(
  sources: StatusSources,
  certificates: readonly { name: string; notAfterMs: number }[],
  containerd: StatusView['containerd'],
): string[] {
  const { clock, settings } = sources
  const { config } = settings.current()
  const network = sources.mirror.network()
  const problems: string[] = []
  const add = (problem: string | undefined) => {
    if (problem !== undefined) problems.push(problem)
  }
  if (sources.isSelfRevoked()) add(revokedLine(config.node.name, sources.role))
  add(sources.copies.problem())
  add(settings.problem())
  for (const warning of settings.warnings().slice(0, maxFileWarnings)) add(warning)
  for (const line of diskLines(sources.disks.rooms())) add(line)
  for (const line of costLines(containerd)) add(line)
  for (const { registry, problem } of sources.upstream.unreachable()) {
    add(`${registry} cannot be reached from here, so only images in the cluster can be pulled: ${problem}`)
  }
  add(sources.hosts.problem())
  for (const problem of sources.clusterProblems()) add(problem)
  for (const problem of sources.keeper?.problems() ?? []) add(problem)
  if (config.keep !== undefined && sources.cluster === undefined) {
    add('keep has no effect in a cluster without servers: create copies with starling spread --copies')
  }
  if (settings.pending().length > 0) {
    add(`changes of ${settings.pending().join(', ')} in the configuration need a restart`)
  }
  add(sources.mirror.problem())
  const imports = sources.imports.view()
  if (imports.problem !== undefined) add(`the images directory ${imports.folder}: ${imports.problem}`)
  for (const { file, problem, waiting, missing = [] } of imports.files) {
    add(problem)
    if (waiting.length > 0) add(waitingLine(file, waiting))
    if (missing.length > 0)
      add(
        `the store has lost ${someOf(missing, 3)} of ${file}; touch the file or restart Starling to import it again`,
      )
  }
  const isJoined = sources.cluster !== undefined
  for (const line of certificateLines(certificates, config, isJoined, clock.wallMs())) add(line)
  if (network === undefined) return problems
  const store = network.store.status()
  add(store.problem)
  if (store.kind === 'containerd' && imports.files.some(({ images }) => images.length > 0))
    add(pinProblem(store.version ?? ''))
  for (const digest of network.integrity.withheld()) {
    add(`${digest} is damaged on this node and not offered: remove it and pull it again`)
  }
  for (const line of quarantineLines(network.quarantine, config.node.name)) add(line)
  if (config.p2p.udp && !network.udp.available()) {
    add('UDP could not be opened, so members are probed over TCP: run starling check to test the port')
  }
  for (const line of contactsOf(sources)) add(line)
  for (const [name, count] of countNames(network.membership.members())) {
    if (count > 1) add(`${count} live nodes have the name ${name}: set a unique node.name on each`)
  }
  if (config.trustKubelet !== undefined) add(sharedKeyLine(network.membership.members(), config.node.name))
  add(silenceLine(network.silence(), network.membership))
  for (const line of disputeLines(network, settings.current())) add(line)
  const leftOut = network.catalog.leftOut()
  if (leftOut.length > 0)
    add(
      `"*" has reached its limit of registries and skips ${someOf(leftOut, 3)}; list the important ones under mirrors`,
    )
  return problems
}

function revokedLine(name: string, role: StatusSources['role']): string {
  const folders = role === 'server' ? 'the directories trust and server' : 'the directory trust'
  return `this node was revoked, and its peers reject it: to rejoin, run "starling node forget ${name}" on a server, remove ${folders} in its dataDir, and start it with a valid token`
}

/** Explains missing peers. A revoked node reports only its revocation. */
function contactsOf(sources: StatusSources): string[] {
  const { mirror, settings, clock, credentials, cluster } = sources
  const network = mirror.network()
  if (network === undefined || sources.isSelfRevoked()) return []
  const revoked = new Set(credentials.current().revocations?.map(({ peerId }) => peerId))
  return contactLines({
    members: network.membership.members(),
    troubles: network.host.troubles(),
    asked: settings.current().config.bootstrap.map(formatEndpoint),
    lastSeenAgoMs: ({ record }) => network.heard.agoMs(record.peerId),
    isJoined: cluster !== undefined,
    isRevoked: ({ record }) => revoked.has(record.peerId),
    nowMs: clock.wallMs(),
  })
}

function waitingLine(file: string, waiting: readonly { name: string; reason: string }[]): string {
  const names = waiting.map(({ name }) => name)
  return `${file} waits for ${someOf(names, 3)}: ${waiting[0]?.reason}; pull it on any node, or import an archive of it`
}

function countNames(members: readonly Member[]): Map<string, number> {
  const counts = new Map<string, number>()
  for (const { record, state } of members) {
    if (state !== 'alive' && state !== 'suspect') continue
    counts.set(record.name, (counts.get(record.name) ?? 0) + 1)
  }
  return counts
}
