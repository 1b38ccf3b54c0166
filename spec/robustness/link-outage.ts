import type { LogLine } from '../support/cluster/node-process.ts'

/** Requests are logged in batches, so a log line can be this much later than its response. */
export const noticeMs = 250

/** Go's names for EHOSTUNREACH and ENETUNREACH, and its connection timeout. CRI has no code for them. */
const connectErrors = ['connect: no route to host', 'connect: network is unreachable', 'i/o timeout']

/** A pull that failed while or after its machine's link was down. */
export interface FailedPull {
  readonly error: string
  /** `address:port` */
  readonly registry: string
  /** ISO 8601. */
  readonly outageStart: string
  /** The log of the machine's mirror. */
  readonly logs: readonly LogLine[]
}

/**
 * A pull fails, with or without a mirror, if containerd opens a connection to the registry while the link is down. The
 * mirror is responsible if it sent containerd there (404) or freed a download slot (an incomplete response) after the
 * outage began. That includes the time after the repair. Any other error is never excused.
 */
export function isUnavoidableFailure({ error, registry, outageStart, logs }: FailedPull): boolean {
  const couldNotConnect = connectErrors.some((name) => error.includes(`dial tcp ${registry}: ${name}`))
  const noticed = new Date(Date.parse(outageStart) + noticeMs).toISOString()
  const freedSlot = logs
    .filter(({ fromPeer, time }) => fromPeer === false && time > noticed)
    .some(({ status, incomplete }) => status === 404 || incomplete === true)
  return couldNotConnect && !freedSlot
}
