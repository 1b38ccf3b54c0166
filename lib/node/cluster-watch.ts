import { offerFilter } from '../base/config/tag-policy.ts'
import { toCandidate } from '../base/core/candidate.ts'
import type { NodeConfig } from '../base/core/config.ts'
import type { Credentials } from '../base/core/credentials.ts'
import type { UnlistedImage } from '../base/core/outage-readiness.ts'
import type { ExpectedNodes, Member } from '../base/core/peer.ts'
import type { Clock, Logger, Service } from '../base/core/ports.ts'
import { every } from '../base/system/ticker.ts'
import { upTo } from '../base/system/within.ts'
import { BootChecks } from '../mirror/activity/boot-checks.ts'
import { ClusterLoad } from '../mirror/activity/cluster-load.ts'
import type { NodeLoad } from '../mirror/activity/load.ts'
import type { LostName } from '../mirror/activity/lost-names.ts'
import { PortChecks } from '../mirror/activity/port-checks.ts'
import type { PullLog } from '../mirror/activity/pull-log.ts'
import type { WaitingPull } from '../mirror/activity/pull-states.ts'
import { RollCaller, rollCallIntervalMs } from '../mirror/activity/roll-caller.ts'
import { defaultRegistryLimits } from '../mirror/registry/limits.ts'
import { PeerClient } from '../mirror/registry/peers/peer-client.ts'
import type { PeerNetwork } from '../mirror/wiring/peer-network-parts.ts'
import { findLostNames } from './find-lost-names.ts'

const portsIntervalMs = 5000
/** Covers both probes of a port whose packets are dropped. Slower checks appear in the viewer's next request. */
const refreshTimeoutMs = 4000

export interface ClusterWatchOptions {
  readonly clock: Clock
  readonly log: Logger
  readonly credentials: Credentials
  readonly config: () => NodeConfig
  readonly network: () => PeerNetwork | undefined
  readonly expectedNodes: ExpectedNodes | undefined
  readonly unlistedImages?: () => readonly UnlistedImage[]
}

/** Observes the other nodes: their reports, their absence and their ports. */
export interface ClusterWatch extends Service {
  readonly cluster: ClusterLoad
  /** Undefined if the expected nodes are unknown, as outside Kubernetes. */
  readonly rollCaller: RollCaller | undefined
  readonly ports: PortChecks
  /** Undefined without a boot entry. */
  readonly boot: BootChecks | undefined
  /** The images whose last holders this node has seen, and misses. */
  readonly lostNames: () => Promise<LostName[]>
  /** Updates the roll call and the port checks for a viewer. */
  refresh(): Promise<void>
  /** Updates only the checks of the boot entry. */
  refreshBoot(): Promise<void>
}

export function createClusterWatch(
  {
    clock,
    log,
    credentials,
    config,
    network,
    expectedNodes: nodes,
    unlistedImages = () => [],
  }: ClusterWatchOptions,
  own: (withHealth: boolean) => NodeLoad,
  pullLog: Pick<PullLog, 'pulls'>,
  waiting: () => readonly WaitingPull[],
): ClusterWatch {
  const stopping = new AbortController()
  const members = () => network()?.membership.members() ?? []
  const cluster: ClusterLoad = new ClusterLoad(clock, own, {
    rollCall: (rollCall) => rollCaller?.received(rollCall),
    unlisted: unlistedImages,
    lost: lostNames,
    async checkPort(peerId) {
      const peer = network()?.membership.get(peerId)
      if (peer !== undefined) await Promise.all([ports.checkUnlessFresh(peer), boot?.checkUnlessFresh(peer)])
    },
    async pulls() {
      const { localPulls } = await import('./status/local-pulls.ts')
      const running = network()
      return running === undefined
        ? []
        : localPulls(pullLog.pulls(), offerFilter(config()), running, clock.wallMs(), waiting())
    },
  })
  const rollCaller =
    nodes &&
    new RollCaller({ nodes, members, clock, log, announce: (rollCall) => void cluster.announce(rollCall) })
  const ping = (peer: Member, checkPort: boolean) => cluster.ping(peer, checkPort)
  const ports = new PortChecks({ members, clock, probe, ping })
  const { boot: entry } = config()
  const bootProbes = () => import('../mirror/registry/boot/boot-probe.ts')
  const boot =
    entry &&
    new BootChecks({
      members,
      clock,
      ping,
      port: entry.port,
      read: async () => (await bootProbes()).readBootRoute(entry.dir),
      probe: async (...target) => (await bootProbes()).probeBootPort(...target),
    })
  let timers: (() => void)[] = []

  async function lostNames(): Promise<LostName[]> {
    const catalog = network()?.catalog
    return catalog
      ? findLostNames({ members: members(), catalog, rollCall: rollCaller?.latest(), clock })
      : []
  }

  async function probe(member: Member, timeoutMs: number): Promise<string | undefined> {
    const client = new PeerClient(credentials.current(), defaultRegistryLimits, clock)
    const { peer } = toCandidate(member)
    // Node.js warns if one signal has more than ten listeners.
    const signal = AbortSignal.any([stopping.signal])
    const response = await client.open({
      peer,
      method: 'HEAD',
      path: '/v2/',
      range: undefined,
      timeoutMs,
      signal,
    })
    if (response.ok) response.body.end()
    client.close()
    return !response.ok && response.outcome === 'unreachable' ? response.reason : undefined
  }

  return {
    cluster,
    rollCaller,
    ports,
    boot,
    lostNames,
    async refresh() {
      await upTo(refreshTimeoutMs, Promise.all([rollCaller?.refresh(), ports.refresh(), boot?.refresh()]))
    },
    async refreshBoot() {
      if (boot !== undefined) await upTo(refreshTimeoutMs, boot.refresh())
    },
    async start() {
      timers = [
        every(rollCallIntervalMs, () => void rollCaller?.tick()),
        every(portsIntervalMs, () => void Promise.all([ports.tick(), boot?.tick()])),
      ]
    },
    async stop() {
      for (const stop of timers) stop()
      stopping.abort()
    },
  }
}
