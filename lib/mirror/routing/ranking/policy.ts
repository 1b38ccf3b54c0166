/**
 * Every value that decides between sources. None is a rate: sources are compared only with each other, so a network that is
 * fifty times slower leads to the same decisions for an image that is fifty times smaller.
 */
export const sourcePolicy = {
  /** An alternative must be this many times faster. Shares of one link differ by less, so nodes do not oscillate. */
  margin: 4,
  /**
   * The margin for a trial against a peer in this zone. The trial competes with the running transfers on every link
   * that they share, so a bottleneck that they have in common gives it at most an equal share.
   */
  trialMargin: 2,
  /** The cost of moving to a peer in the same zone, as time that the move must save. */
  nearCostMs: 500,
  /** The cost of moving to another zone or to the registry. A pull with less time left stays where it is. */
  farCostMs: 3000,
  /** A new connection needs about this many round trips to reach its rate. Until then it is not evaluated. */
  slowStartRoundTrips: 10,
  /** A rate counts as measured after this much waiting or this many bytes. Less shows only latency or a burst. */
  measuredMs: 1000,
  measuredBytes: 4 * 2 ** 20,
  /** A rate within this factor of a declared limit is attributed to the limit, of which peers get uneven shares. */
  limitTolerance: 4,

  /** A timeout grows by this many typical response times. A longer response is a fault, not overload or distance. */
  timeoutResponses: 4,
  maxResponseMs: 2500,
  /** The typical response time expires after this time without a measurement. */
  overloadMs: 30_000,

  /** The first penalty. It doubles with each repetition up to the maximum, and a peer's record expires after `forgetMs`. */
  penaltyMs: 7500,
  maxPenaltyMs: 60_000,
  forgetMs: 600_000,
  /** Each new pull tries an avoided peer again, until it has failed this many of them in a row. */
  maxProbations: 2,
  /** A peer is unresponsive after wasting this many timeouts. One can be a CPU spike. */
  toleratedTimeouts: 1.25,
  /** The last source is requested again until its timeouts have wasted this long. The registry may work after all. */
  lastSourceMs: 10_000,
  /** With `transfer.metered`, a peer that delivers nothing is kept for this long. Containerd waits 30 s for headers. */
  meteredWaitMs: 20_000,
  /** If this many peers in a row are unreachable, the fault is probably this node's firewall, and affects every peer. */
  maxUnreachable: 3,
  /** A smaller response does not end a penalty, because it can come from memory while the disk hangs. */
  recoveryBytes: 256 * 2 ** 10,

  /** A registry of unknown rate gets a trial if the pull would take this long, because it could then be that late. */
  lateMs: 10_000,
  /** The share of the remaining bytes that a trial aims to stay below. */
  trialShare: 1 / 24,
  /** A traffic shaper lets a smaller download pass at any rate. */
  burstBytes: 256 * 2 ** 10,
  /** Scheduling can delay the start or the observed end of a download by this much. */
  noiseMs: 200,
  /** On a busy node, a download's overhead is this many times `OwnLoad.turnaroundMs`. */
  turnaroundsPerDownload: 3,
  /** A download's first byte takes this many requests: for its connection, its token and itself. */
  setupRequests: 3,
  /** The list of containerd's queued downloads is reused for this long. */
  queueAgeMs: 4000,
  /** A trial without a result ends after this time, so that another node can try. */
  trialMs: 30_000,
  /** A trial's result justifies a fallback for this long. Afterwards it only decides whether to try again. */
  freshMs: 10_000,
  /** A rate is forgotten after a week. */
  rateAgeMs: 7 * 86_400_000,
  /** A node that transfers this many times faster than an earlier download shows that its link allows more. */
  uploadMargin: 1.5,
  /** The same for the rate of a single blob, which has waited in a queue and shared the link with others. */
  blobMargin: 8,
  /** How long it is known that a registry serves a repository, or does not. */
  accessMs: 30_000,
} as const
