/**
 * The reasons for which a transfer abandons its source, each with its description for the request's log line.
 * docs/reference/metrics.md lists the same codes.
 */
export const leaveReasons = {
  failed: 'the request failed',
  corrupt: 'the data was corrupt',
  stalled: 'no data arrived in time',
  busy: 'the peer is at its limit',
  unresponsive: 'the peer does not respond',
  'parent-failed': "the peer's own download failed",
  'source-avoided': "the peer's own source is avoided",
  'slower-than-peer': 'another peer is faster',
  'slower-than-registry': 'the registry is faster',
  'cpu-starved': 'Starling gets too little CPU time on this node, and the registry is faster',
  'late-metadata': 'the registry responds much sooner',
  trial: 'this layer measures the registry',
  rebalanced: 'another peer has a free uplink',
  reassigned: 'the request needs a new place in the shared download',
  'slot-needed': 'another download needs the slot',
} as const

export type LeaveReason = keyof typeof leaveReasons
