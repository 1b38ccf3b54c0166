/** Protocol timeouts and limits, shared by real nodes and the simulation. */
export const defaultSettings = Object.freeze({
  /** One member is probed in each interval (SWIM paper §3.1). */
  probeIntervalMs: 1000,
  /**
   * How long a new or returning member is exempt from routine probes. It drops this node's datagrams until it has the
   * attestation, and the resulting TCP probes would overload a starting cluster.
   */
  probeGraceMs: 5000,
  /** Timeout of the direct ping, after which indirect pings are sent. */
  probeTimeoutMs: 500,
  /** Timeout of the indirect pings, after which the member is suspected. */
  indirectTimeoutMs: 500,
  indirectProbes: 3,
  /** How long to wait for an ack after a refused TCP connection. */
  refusedGraceMs: 200,
  /** How long to wait for a response after an accepted TCP connection before marking the member as stalled. */
  acceptedGraceMs: 1200,
  maxConcurrentProbes: 32,
  maxIndirectPings: 256,
  gossipIntervalMs: 200,
  gossipFanout: 3,
  /** Upper limit of the fanout, which grows with the gossip backlog. */
  maxGossipFanout: 24,
  maxUpdatesPerPacket: 26,
  /** The shortest suspicion is this many probe intervals, times log10 of the members. */
  suspicionFactor: 2,
  /** The longest suspicion is this many times the shortest (Lifeguard §3.2). */
  suspicionMaxFactor: 6,
  /** Number of confirmations that reduce the suspicion timeout to its minimum. */
  suspicionConfirmations: 3,
  /** Remaining suspicion time once enough accusers have had their connections refused. */
  refusedSuspicionMs: 300,
  stalledTimeoutMs: 30_000,
  /** A timer delay above this indicates CPU starvation. Probes and suspicions are extended by the delay. */
  starvedThresholdMs: 100,
  /** A timer delay above this indicates that the process was suspended. */
  sleptThresholdMs: 750,
  maxLocalHealth: 8,
  pushPullIntervalMs: 30_000,
  deadRetryIntervalMs: 4_000,
  deadMemoryMs: 24 * 3_600_000,
  /**
   * Maximum number of updates waiting for a record; further ones are dropped. This many records can be fetched and
   * verified within `awaitedRecordTimeoutMs`.
   */
  maxAwaitedRecords: 4096,
  awaitedRecordTimeoutMs: 10_000,
  /** Maximum increase of an incarnation in one update. Larger jumps are rejected as malicious. */
  maxIncarnationStep: 2 ** 20,
  /** Number of gossip rounds in which a leave announcement is repeated. */
  leaveRounds: 3,
  maxMembers: 50_000,
})

export type MembershipSettings = Readonly<Record<keyof typeof defaultSettings, number>>
