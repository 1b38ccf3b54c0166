import { type ServiceError, status } from '@grpc/grpc-js'
import { type ReachResult, reachTestRepository, reachTestResponse } from '../../../base/core/reach-test.ts'
import { impossibleDigest } from '../../../base/core/tag-check.ts'
import { ContainerdClient } from './client.ts'
import { impossiblePull } from './probe-pull.ts'

const timeoutMs = 30_000
const maxReasonLength = 300
/** The failures that load cannot cause. The last three are responses of the mirror or of a proxy. */
const definiteFailure = /connect: connection refused|x509: |tls: |Forbidden|Bad Gateway|Proxy Authentication/

/** False only if containerd certainly has no CRI. Never rejects. */
export async function mayServeCri(socket: string): Promise<boolean> {
  using client = new ContainerdClient(socket)
  return await client.criImage(impossibleDigest).then(
    () => true,
    ({ cause }: Error) => (cause as Partial<ServiceError> | undefined)?.code !== status.UNIMPLEMENTED,
  )
}

/** Makes containerd request the reach test from `registry`, whose hosts.toml must list only the mirror. Never rejects. */
export async function reachPull(socket: string, registry: string, signal: AbortSignal): Promise<ReachResult> {
  using client = new ContainerdClient(socket)
  const timeout = AbortSignal.timeout(timeoutMs)
  const name = `${registry}/${reachTestRepository}`
  const error = await impossiblePull(client, name, AbortSignal.any([signal, timeout]))
  if (timeout.aborted)
    return { state: 'inconclusive', reason: `containerd did not respond within ${timeoutMs / 1000} s` }
  return reachResultOf(error?.details ?? '', registry)
}

/** Interprets the error of the test's pull. Any error that is not known to be definite is inconclusive. */
export function reachResultOf(details: string, registry: string): ReachResult {
  if (details.includes(reachTestResponse.phrase)) return { state: 'reached' }
  // The last quoted reference or URL is followed by the cause.
  const reason = details.replace(/^.*": /s, '').slice(-maxReasonLength)
  if (!details.includes(registry)) return { state: 'inconclusive', reason }
  // The mirror never responds to this request with 404, so that comes from a host in other settings.
  if (details.includes(`//${registry}/`) || details.endsWith(': not found')) return { state: 'ignored' }
  return { state: definiteFailure.test(reason) ? 'rejected' : 'inconclusive', reason }
}
