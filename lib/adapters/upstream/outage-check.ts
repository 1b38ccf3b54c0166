import { retryTimings } from '../../base/core/retry-timings.ts'
import type { UpstreamHost } from '../../base/core/upstream-host.ts'
import { TimeoutError, within } from '../../base/system/within.ts'
import type { AnonymousSession } from './anonymous-session.ts'
import { classify } from './classify.ts'
import { silenceTiming } from './endpoint-state.ts'
import type { HostResponse } from './host-response.ts'
import { type ManifestRequest, requestManifest } from './manifest-request.ts'

/** A host that has sent a challenge, a redirect or a token within `silenceMs` is only far away. */
const usual = { waitMs: 3_000, silenceMs: 2_000 }
/** Containerd waits only 30 s for the mirror. */
const patient = { waitMs: 26_000, silenceMs: silenceTiming.silentAfterMs }

/**
 * `limited`: a host responds with a rate limit, and none works. `unclear`: the cause may be Starling's own proxy or CAs, or its lack of a
 * client certificate.
 */
export type OutageCheck = 'up' | 'limited' | 'down' | 'unclear'

/**
 * - `usual`: ends within three seconds.
 * - `brief`: ends as soon as a host has been unresponsive for `silenceMs`, because the result must still reach a peer. It stands for
 *   another node's containerd, which has no token yet.
 * - `patient`: waits as long as a pull can, for each host that is not known to be silent.
 */
export type OutageCheckMode = 'usual' | 'brief' | 'patient'

/**
 * Requests a manifest from all hosts concurrently. Containerd would reach each of them in the end, so a failing cache is no outage
 * of the registry behind it. A cache that lacks the image is no sign of that registry either. Never rejects.
 */
export async function checkOutage(
  session: AnonymousSession,
  hosts: readonly UpstreamHost[],
  request: ManifestRequest,
  mode: OutageCheckMode,
  isSilent: (host: UpstreamHost) => boolean,
): Promise<OutageCheck> {
  const isPatient = mode === 'patient'
  const check = async (host: UpstreamHost) => {
    const startedMs = performance.now()
    let respondedMs = startedMs
    const onResponse = () => {
      respondedMs = performance.now()
    }
    // An earlier token would get past a limit that stops containerd.
    const needsNewToken = mode === 'brief' || session.limits.of([host])?.stage === 'token'
    const pending = requestManifest(session, host, {
      onResponse,
      isPatient,
      needsNewToken,
      maxAgeMs: retryTimings.nextSecretMs,
      ...request,
    })
    const limits = () => (isPatient && !isSilent(host) ? patient : usual)
    const remainingMs = () => {
      const { waitMs, silenceMs } = limits()
      const endMs = Math.min(startedMs + waitMs, respondedMs + (mode === 'brief' ? silenceMs : waitMs))
      return Math.min(usual.waitMs, endMs - performance.now())
    }
    let response: HostResponse | undefined
    while (response === undefined && remainingMs() > 0)
      response = await within(Math.ceil(remainingMs()), pending).catch((error: unknown) => {
        if (!(error instanceof TimeoutError)) throw error
        return undefined
      })
    if (response === undefined) return performance.now() - respondedMs < limits().silenceMs ? 'up' : 'down'
    if (response.lacksCertificate) return 'unclear'
    const found = classify([response])
    if (found.outcome !== 'outage') return found.outcome === 'missing' ? 'missing' : 'up'
    return ({ down: 'down', 'rate-limit': 'limited', obstructed: 'unclear' } as const)[found.cause]
  }
  const results = await Promise.all(hosts.map((host) => check(host).catch(() => 'unclear')))
  if (results.includes('up') || results.at(-1) === 'missing') return 'up'
  if (results.includes('limited')) return 'limited'
  return results.length === 0 || results.includes('unclear') ? 'unclear' : 'down'
}
