/** Protocol timeouts and limits, shared by real nodes and the simulation. */
export interface MembershipSettings {
  /** One member is probed in each interval (SWIM paper §3.1). */
  readonly probeIntervalMs: number
  /**
   * How long a new or returning member is exempt from routine probes. It drops this node's datagrams until it has the
   * attestation, and the resulting TCP probes would overload a starting cluster.
   */
  readonly probeGraceMs: number
  /** Timeout of the direct ping, after which indirect pings are sent. */
  readonly probeTimeoutMs: number
  /** Timeout of the indirect pings, after which the member is suspected. */
  readonly indirectTimeoutMs: number
  readonly indirectProbes: number
  /** How long to wait for an ack after a refused TCP connection. */
  readonly refusedGraceMs: number
  /** How long to wait for a response after an accepted TCP connection before marking the member as stalled. */
  readonly acceptedGraceMs: number
  readonly maxConcurrentProbes: number
  readonly maxIndirectPings: number
  readonly gossipIntervalMs: number
  readonly gossipFanout: number
  /** Upper limit of the fanout, which grows with the gossip backlog. */
  readonly maxGossipFanout: number
  readonly maxUpdatesPerPacket: number
  /** The shortest suspicion is this many probe intervals, times log10 of the members. */
  readonly suspicionFactor: number
  /** The longest suspicion is this many times the shortest (Lifeguard §3.2). */
  readonly suspicionMaxFactor: number
  /** Number of confirmations that reduce the suspicion timeout to its minimum. */
  readonly suspicionConfirmations: number
  /** Remaining suspicion time once enough accusers have had their connections refused. */
  readonly refusedSuspicionMs: number
  readonly stalledTimeoutMs: number
  /** A timer delay above this indicates CPU starvation. Probes and suspicions are extended by the delay. */
  readonly starvedThresholdMs: number
  /** A timer delay above this indicates that the process was suspended. */
  readonly sleptThresholdMs: number
  readonly maxLocalHealth: number
  readonly pushPullIntervalMs: number
  readonly deadRetryIntervalMs: number
  readonly deadMemoryMs: number
  /**
   * Maximum number of updates waiting for a record; further ones are dropped. This many records can be fetched and
   * verified within `awaitedRecordTimeoutMs`.
   */
  readonly maxAwaitedRecords: number
  readonly awaitedRecordTimeoutMs: number
  /** Maximum increase of an incarnation in one update. Larger jumps are rejected as malicious. */
  readonly maxIncarnationStep: number
  /** Number of gossip rounds in which a leave announcement is repeated. */
  readonly leaveRounds: number
  readonly maxMembers: number
}

export const defaultSettings: MembershipSettings = Object.freeze({
  probeIntervalMs: 1000,
  probeGraceMs: 5000,
  probeTimeoutMs: 500,
  indirectTimeoutMs: 500,
  indirectProbes: 3,
  refusedGraceMs: 200,
  acceptedGraceMs: 1200,
  maxConcurrentProbes: 32,
  maxIndirectPings: 256,
  gossipIntervalMs: 200,
  gossipFanout: 3,
  maxGossipFanout: 24,
  maxUpdatesPerPacket: 26,
  suspicionFactor: 2,
  suspicionMaxFactor: 6,
  suspicionConfirmations: 3,
  refusedSuspicionMs: 300,
  stalledTimeoutMs: 30_000,
  starvedThresholdMs: 100,
  sleptThresholdMs: 750,
  maxLocalHealth: 8,
  pushPullIntervalMs: 30_000,
  deadRetryIntervalMs: 4_000,
  deadMemoryMs: 24 * 3_600_000,
  maxAwaitedRecords: 4096,
  awaitedRecordTimeoutMs: 10_000,
  maxIncarnationStep: 2 ** 20,
  leaveRounds: 3,
  maxMembers: 50_000,
})
