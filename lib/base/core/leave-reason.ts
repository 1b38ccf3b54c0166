/**
 * The reasons for which a transfer abandons its source, each with its description for the request's log line.
 * The codes are also the label `reason` of `starling_sources_left_total`.
 */
export const leaveReasons = {
  failed: 'the request failed',
  corrupt: 'the data was corrupt',
  /** A holder sent nothing for `registry.stallTimeout`, or for half of it if another holder is idle. */
  stalled: 'no data arrived in time',
  /** The peer has been at its upload limit for 10 s. */
  busy: 'the peer is at its limit',
  /** Several requests timed out, the peer is dead, or a parent sent neither data nor its status for `flightPatience`. */
  unresponsive: 'the peer does not respond',
  'parent-failed': "the peer's own download failed",
  'source-avoided': "the peer's own source is avoided",
  /** It is expected to be four times faster, allowing for shared uplinks and configured limits. */
  'slower-than-peer': 'another peer is faster',
  /** A trial found it twice as fast, or four times across zones and under overload. */
  'slower-than-registry': 'the registry is faster',
  'cpu-starved': 'Starling gets too little CPU time on this node, and the registry is faster',
  /** The manifests and the configuration take seconds longer than from the registry. Only they fall back. */
  'late-metadata': 'the registry responds much sooner',
  /** The layer can also free its download slot for another one that does. */
  trial: 'this layer measures the registry',
  /** The parent also feeds another node, while the end of a chain is idle. */
  rebalanced: 'another peer has a free uplink',
  /** Its read-ahead or its role has ended. */
  reassigned: 'the request needs a new place in the shared download',
  /** The request has no data, and may be blocking a download that its node leads. */
  'slot-needed': 'another download needs the slot',
} as const

export type LeaveReason = keyof typeof leaveReasons
