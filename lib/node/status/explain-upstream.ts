import { isRateLimit } from '../../adapters/upstream/classify.ts'
import { diversionIn, mirrorOf } from '../../adapters/upstream/host-response.ts'
import { obstructionAdvice } from '../../adapters/upstream/obstruction-advice.ts'
import type { ExplainView, TransferView } from '../../base/core/activity-view.ts'
import { isMirrored } from '../../base/core/cluster.ts'
import { blockedPullFix } from '../../base/core/diversion.ts'
import type { StepCode } from '../../base/core/explain-codes.ts'
import { limitFix } from '../../base/core/rate-limit.ts'
import type { Reference } from '../../base/core/reference.ts'
import { within } from '../../base/system/within.ts'
import type { StatusSources } from './status-sources.ts'

/** Keeps the command responsive if several hosts are slow. */
const timeoutMs = 7_000

const checkName = "check the image's name and the pod's imagePullSecrets"
const advice = {
  'credentials-required': ['lacks the image or requires credentials', checkName],
  'rate-limited': ['has a rate limit on anonymous pulls', limitFix],
  'registry-error': ['returns an error', 'check the registry'],
  'not-found': ['lacks or hides the image', checkName],
  unreachable: ['does not respond', "check the registry, and Starling's DNS and proxy settings"],
} as const

/**
 * Finds the registry error that containerd hides behind the mirror's 404, by requesting the manifest anonymously. It uses GET because
 * registries such as Docker Hub do not rate-limit HEAD. That request counts as a pull, so it is sent only for repositories that a local
 * client recently missed.
 *
 * Another status from the mirror would hide the error too. A redirect would reveal it, but containerd would then contact the registry
 * with the mirror's TLS settings, and ahead of the configured endpoints.
 * @returns undefined if no request was sent or completed, or if any upstream host serves the manifest
 */
export async function explainUpstream(
  { registry, repository, tag = 'latest', digest }: Reference,
  { settings, registryClient, upstream }: Pick<StatusSources, 'settings' | 'registryClient' | 'upstream'>,
  recent: readonly TransferView[],
): Promise<{ step: ExplainView['steps'][number]; verdict: string; fix: string } | undefined> {
  const wasMissed = recent.some(
    (request) =>
      request.state === 'missed' &&
      request.client === null &&
      request.registry === registry &&
      request.repository === repository,
  )
  if (!wasMissed || !isMirrored(settings.current().mirrors, registry)) return undefined
  // A limit on downloads would hide a wrong name or missing credentials.
  const method = upstream.limitOf(registry) ? 'HEAD' : 'GET'
  const request = { repository, reference: digest ?? tag, method } as const
  const responses = await within(timeoutMs, registryClient.requestManifest(registry, request)).catch(() => [])
  const statuses = responses.map(({ status }) => status)
  if (statuses.length === 0 || statuses.includes(200)) return undefined
  const diversion = diversionIn(responses)
  if (diversion !== undefined)
    return {
      step: { step: 'fallback', state: 'warning', code: 'registry-error', text: diversion },
      verdict: `a pull here needs ${registry}, and fails if containerd enforces its destination policy`,
      fix: blockedPullFix(diversion),
    }
  const text = responses
    .map(({ host, status }) => `${URL.parse(host.url)?.host} ${describeStatus(status)}`)
    .join('; ')
  const codes = statuses.map(codeOf)
  // A host that may have the image explains the failure better than one that lacks it or is down.
  const code =
    (['credentials-required', 'rate-limited', 'registry-error', 'not-found'] as const).find((one) =>
      codes.includes(one),
    ) ?? 'unreachable'
  const by = responses[codes.lastIndexOf(code)]
  const [finding, fix] =
    by?.failure === 'tls' || by?.lacksCertificate
      ? ["fails Starling's TLS handshake", obstructionAdvice(by.problem)]
      : advice[code]
  const verdict = `a pull here needs ${mirrorOf(by).mirror ?? registry}, which ${finding} (${by?.status})`
  return { step: { step: 'fallback', state: 'warning', code, text }, verdict, fix }
}

function codeOf(status: number | string): StepCode {
  if (typeof status === 'string') return 'unreachable'
  if (status === 401 || status === 403) return 'credentials-required'
  return status === 404 ? 'not-found' : isRateLimit(status) ? 'rate-limited' : 'registry-error'
}

function describeStatus(status: number | string): string {
  if (typeof status === 'string') return `did not respond to Starling's request (${status})`
  if (status === 404) return 'does not have the image, or hides it from anonymous clients (404)'
  const hidden = 'containerd may report this as "not found"'
  if (isRateLimit(status)) return `has a rate limit on anonymous pulls (${status}; ${hidden})`
  if (status === 401 || status === 403)
    return `lacks the image, or requires credentials (${status}; ${hidden})`
  return `returned an error (${status}; ${hidden})`
}
