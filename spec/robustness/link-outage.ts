import { status as grpcStatus } from '@grpc/grpc-js'
import type { LogLine } from '../support/cluster/node-process.ts'

/** Requests are logged in batches, so a log line can be this much later than its response. */
export const noticeMs = 250

/** A pull that failed while or after its machine's link was down. */
export interface FailedPull {
  /** The gRPC status of CRI's error, and its text, which names the blob. */
  readonly code: number | undefined
  readonly error: string
  /** ISO 8601. */
  readonly outageStart: string
  /** The log of the machine's mirror. */
  readonly logs: readonly LogLine[]
}

/**
 * A pull fails, with or without a mirror, if containerd opens a connection to the registry while the link is down. It then
 * reports the error of its first host, which is the mirror's 404. That is excused only if the 404 preceded the outage. The mirror
 * is responsible if it sent any 404 or freed a download slot (an incomplete response) later, also after the repair.
 */
export function isUnavoidableFailure({ code, error, outageStart, logs }: FailedPull): boolean {
  const noticed = new Date(Date.parse(outageStart) + noticeMs).toISOString()
  const declined = logs.filter(
    ({ fromPeer, status, incomplete }) => fromPeer === false && (status === 404 || incomplete === true),
  )
  const digest = /sha256:\w+/.exec(error)?.[0] ?? error
  const wasSentToRegistry = declined.some(
    ({ status, path }) => status === 404 && String(path).includes(digest),
  )
  return code === grpcStatus.NOT_FOUND && wasSentToRegistry && declined.every(({ time }) => time <= noticed)
}
