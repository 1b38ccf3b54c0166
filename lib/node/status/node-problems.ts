// Collects the problems of a running node. Each is derived from current state, so it disappears with its cause.

import {
  embeddedMirrorProblem,
  unsharedProblem,
  unsharedRegistries,
} from '../../adapters/hosts-toml/embedded-mirror.ts'
import { ownBlocksProblem } from '../../adapters/hosts-toml/registry-blocks.ts'
import { unknownHostsProblem } from '../../adapters/hosts-toml/upstream-hosts.ts'
import { pinProblem } from '../../adapters/stores/containerd/pins.ts'
import type { UpstreamView } from '../../base/core/activity-view.ts'
import { advice } from '../../base/core/advice.ts'
import type { CheckLine } from '../../base/core/check-line.ts'
import type { ImportView } from '../../base/core/ops-view.ts'
import { formatEndpoint } from '../../base/core/peer.ts'
import { type Problem, problem, problemsOf } from '../../base/core/problems.ts'
import { someOf } from '../../base/core/some-of.ts'
import { deploymentKind } from '../../base/system/deployment-kind.ts'
import { usableMemoryBytes } from '../../base/system/machine-size.ts'
import { keepProblems } from '../../images/keep/status.ts'
import { quarantineProblems } from '../../mirror/routing/quarantine/view.ts'
import type { PeerNetwork } from '../../mirror/wiring/peer-network-parts.ts'
import { catalogSizeLine } from './catalog-size.ts'
import { certificateLines } from './certificate-lines.ts'
import { contactLines } from './contact-lines.ts'
import { costProblems } from './containerd-view.ts'
import { disputeLines } from './disputes.ts'
import { sharedKeyProblems } from './shared-keys.ts'
import { silenceOf, silenceProblems } from './silence-line.ts'
import { longSilences } from './silent-endpoints.ts'
import type { StatusSources } from './status-sources.ts'
import { upstreamProblems } from './upstream-views.ts'

/** The status lists at most this many warnings about files. The log and `starling check` show them all. */
const maxFileWarnings = 5

/** The parts of the status from which problems follow. */
export interface Findings {
  readonly certificates: readonly { readonly name: string; readonly notAfterMs: number }[]
  readonly containerd: readonly CheckLine[] | undefined
  readonly imports: ImportView
  readonly contacts: readonly Problem[]
  readonly upstreams: readonly UpstreamView[]
}

export function nodeProblems(sources: StatusSources, findings: Findings): Problem[] {
  const { clock, settings, mirror } = sources
  const { config } = settings.current()
  const network = mirror.network()
  const isJoined = sources.cluster !== undefined
  const problems: Problem[] = []
  const add = (...found: Parameters<typeof problemsOf>) => problems.push(...problemsOf(...found))
  if (sources.isSelfRevoked()) problems.push(revokedProblem(config.node.name, sources.role))
  add('NODE_CLONED', sources.cloneGuard.problem())
  add('CONFIG_REJECTED', settings.problem())
  add('CONFIG_INEFFECTIVE', ...settings.warnings().slice(0, maxFileWarnings))
  problems.push(...sources.disks.problems(), ...costProblems(findings.containerd))
  problems.push(...longSilences(sources.registryClient.silentEndpoints(), config.blockedRegistries))
  problems.push(...upstreamProblems(findings.upstreams))
  // A node that is still starting has yet to write the files, and the fix would restart it.
  if (!sources.isStarting())
    add(
      'REGISTRY_HOSTS_UNKNOWN',
      unknownHostsProblem(settings.current(), sources.registryClient.registriesWithUnknownHosts()),
    )
  add('HOSTS_BROKEN', sources.hosts.problem())
  problems.push(...sources.hosts.writeWarnings())
  problems.push(...k3sProblems(sources), ...sources.clusterProblems())
  problems.push(...keepProblems(sources.kept.state()))
  if (
    config.access.outageAudience === 'namespaces' &&
    (config.keepUsed === undefined || deploymentKind() !== 'pod')
  )
    add(
      'CONFIG_INEFFECTIVE',
      'public.duringOutage: namespaces needs keepUsed.enabled, and Starling in a Kubernetes pod',
    )
  problems.push(...sources.prefetch.problems(), ...mirror.bootProblems())
  const obstacle = sources.activity.boot?.obstacle()
  if (obstacle?.reason === 'unreachable')
    problems.push(problem('BOOT_ENTRY_UNREACHABLE', obstacle.cause, obstacle.fix))
  if (settings.pending().length > 0)
    add('RESTART_REQUIRED', `changes of ${settings.pending().join(', ')} in the configuration need a restart`)
  problems.push(...[mirror.problem(), sources.cpu.problem()].filter((found) => found !== undefined))
  return [
    ...problems,
    ...importProblems(findings.imports),
    ...certificateLines(findings.certificates, config, isJoined, clock.wallMs()),
    ...(network === undefined ? [] : networkProblems(network, sources, findings)),
  ]
}

/** Compares Starling's settings with the files that K3s or RKE2 has written on this node. */
function k3sProblems({ hosts, settings }: StatusSources): Problem[] {
  const { embeddedRegistries, ownBlocks } = hosts.snapshot()
  const { config, registries } = settings.current()
  const unshared = unsharedRegistries(embeddedRegistries, registries.mirrors)
  return [
    ...problemsOf('EMBEDDED_MIRROR_ON', embeddedMirrorProblem(embeddedRegistries)),
    ...problemsOf('EMBEDDED_MIRROR_NEEDED', unsharedProblem(unshared)),
    ...problemsOf('REGISTRY_BLOCKED', ownBlocksProblem(ownBlocks, config)),
  ]
}

function importProblems({ folder, files, problem: reason }: ImportView): Problem[] {
  const problems = problemsOf('IMPORT_FAILED', reason && `the images directory ${folder}: ${reason}`)
  for (const { file, problem: failure, waiting, missing } of files) {
    problems.push(...problemsOf('IMPORT_FAILED', failure))
    if (waiting.length > 0) problems.push(problem('IMPORT_WAITING', waitingLine(file, waiting)))
    if (missing.length === 0) continue
    const cause = `the store has lost ${someOf(missing, 3)} of ${file}`
    problems.push(problem('IMPORT_LOST', cause, 'touch the file or restart Starling to import it again'))
  }
  return problems
}

function networkProblems(
  network: PeerNetwork,
  sources: StatusSources,
  { imports, contacts }: Findings,
): Problem[] {
  const { settings } = sources
  const { config } = settings.current()
  const members = network.membership.members()
  const store = network.store.status()
  const problems: Problem[] = []
  const add = (...found: Parameters<typeof problemsOf>) => problems.push(...problemsOf(...found))
  add('STORE_UNAVAILABLE', store.problem)
  if (store.kind === 'containerd' && imports.files.some(({ images }) => images.length > 0))
    add('PINS_UNSUPPORTED', pinProblem(store.version ?? ''))
  for (const digest of network.integrity.withheld())
    add('BLOB_CORRUPT', `${digest} is damaged on this node and not offered`)
  problems.push(...quarantineProblems(network.quarantine, config.node.name))
  if (config.p2p.udp && !network.udp.available()) {
    const cause = 'UDP could not be opened, so members are probed over TCP'
    problems.push(problem('UDP_DEGRADED', cause, `test the port with ${advice.command('check')}`))
  }
  problems.push(...contacts)
  const live = members.filter(({ state }) => state === 'alive' || state === 'suspect')
  for (const [name, { length: count }] of Map.groupBy(live, ({ record }) => record.name)) {
    if (count > 1) add('NODE_NAME_DUPLICATE', `${count} live nodes have the name ${name}`)
  }
  if (config.trustKubelet !== undefined) problems.push(...sharedKeyProblems(members, config.node.name))
  problems.push(...silenceProblems(silenceOf(sources), network.membership))
  add('TAG_DISPUTED', ...disputeLines(network, settings.current()))
  problems.push(...network.tags.failures.problems(sources.activity.retryCheck()), ...network.tags.problems())
  add('CATALOG_LARGE', catalogSizeLine(network.catalog.summaries(), usableMemoryBytes()))
  const leftOut = network.catalog.leftOut()
  if (leftOut.length > 0) {
    add('REGISTRY_LIMIT_REACHED', `"*" has reached its limit of registries and skips ${someOf(leftOut, 3)}`)
  }
  return problems
}

function revokedProblem(name: string, role: StatusSources['role']): Problem {
  const folders = role === 'server' ? 'the directories trust and server' : 'the directory trust'
  return problem(
    'NODE_REVOKED',
    'this node was revoked, and its peers reject it',
    `to rejoin, run "starling node forget ${name}" on a server, remove ${folders} in its dataDir, and start it with a valid token`,
  )
}

/** Explains missing peers. A revoked node reports only its revocation. */
export function contactsOf(sources: StatusSources): Problem[] {
  const { mirror, settings, clock, credentials, cluster } = sources
  const network = mirror.network()
  if (network === undefined || sources.isSelfRevoked()) return []
  const revoked = new Set(credentials.current().revocations?.map(({ peerId }) => peerId))
  return contactLines({
    members: network.membership.members(),
    outdated: network.membership.outdated(),
    connectionFailures: network.host.connectionFailures(),
    asked: settings.current().config.bootstrap.map(formatEndpoint),
    lastSeenAgoMs: ({ record }) => network.heard.agoMs(record.peerId),
    isJoined: cluster !== undefined,
    isRevoked: ({ record }) => revoked.has(record.peerId),
    rollCall: sources.activity.rollCaller?.latest(),
    nowMs: clock.wallMs(),
  })
}

function waitingLine(file: string, waiting: readonly { name: string; reason: string }[]): string {
  const names = waiting.map(({ name }) => name)
  return `${file} waits for ${someOf(names, 3)}: ${waiting[0]?.reason}`
}
