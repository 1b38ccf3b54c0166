import { obstructionAdvice } from '../../adapters/upstream/obstruction-advice.ts'
import type { ImageProbe, ManifestName } from '../../adapters/upstream/registry-client.ts'
import { probeWaitMs } from '../../adapters/upstream/upstream-reach.ts'
import { advice } from '../../base/core/advice.ts'
import { isDigest } from '../../base/core/digest.ts'
import { diversionFix } from '../../base/core/diversion.ts'
import type { WhereView } from '../../base/core/ops-view.ts'
import { stopsLookups } from '../../base/core/rate-limit.ts'
import { type Reference, tryParseReference } from '../../base/core/reference.ts'
import { someOf } from '../../base/core/some-of.ts'
import { within } from '../../base/system/within.ts'
import type { ImageReason } from '../../mirror/access/rules/image-access.ts'
import { adviceOn, outageProofs as proofs, unservedManifestFix } from '../../mirror/admission/reasons.ts'
import type { Authorization } from './explain-outcome.ts'
import { type Step, stepsOf } from './explain-step.ts'
import { outlookDetails } from './outage-outlook.ts'
import { outageFix, publishingFix, sharingFix } from './sharing-fix.ts'
import type { StatusSources } from './status-sources.ts'

/** Qualifies the verdict of `where` for an image that the cluster holds, but serves only after authorization. Never waits. */
export function withAuthorization(
  found: WhereView,
  { settings, mirror }: Pick<StatusSources, 'settings' | 'mirror'>,
): WhereView {
  const reference = tryParseReference(found.query)
  const imageAccess = mirror.network()?.imageAccess
  if (reference === undefined || imageAccess === undefined || found.holders.length === 0) return found
  const { registry, repository, tag = 'latest', digest } = reference
  const name = { registry, repository, reference: digest ?? tag }
  if (imageAccess.images.accessOfName(name).isOpen) return found
  const condition = settings.current().config.access.mode === 'list' ? '' : ' unless the image is public'
  const held = found.digest !== null && isDigest(found.digest) ? { ...name, digest: found.digest } : undefined
  if (held !== undefined && imageAccess.images.responseAbout(held) === 'missing') {
    const verdict = `${registry} must authorize the pull, but responds 404 to anonymous requests; see ${advice.command(`explain ${found.query}`)}`
    return { ...found, verdict }
  }
  return {
    ...found,
    verdict: `${registry} requires credentials${condition}; once authorized, ${found.verdict}`,
  }
}

export interface ExplainedPull {
  /** Containerd has no host other than this node. */
  readonly isAlone: boolean
  /** A live node has the image. */
  readonly isHeld: boolean
  /** The digest that the cluster would serve. */
  readonly held: string | null
  readonly builds: ManifestName['builds']
}

export interface AccessFindings {
  readonly authorization?: Authorization | undefined
  /** How the request to the registry failed, if that revealed an outage. */
  readonly outage?: string | undefined
}

const anyPod = 'any pod can pull it, because public.duringOutage is true'

const noResponse: ImageProbe = {
  result: 'unknown',
  cause: 'down',
  problem: `no response within ${probeWaitMs / 1000} s`,
}

function whyNotPublic(reason: ImageReason, problem: string | undefined, wasPublic: boolean): string {
  if (wasPublic) return 'it is no longer public'
  if (reason === 'import-not-shared' || reason === 'hosts-unknown') return outlookDetails[reason]
  if (reason !== 'unverified') return 'it is private, or deleted from the registry'
  return problem === undefined ? 'it is not known to be public' : `it is not known to be public (${problem})`
}

/** Explains how a pull of a private image is authorized. Returns undefined for a public image. */
export async function explainPrivate(
  { registry, repository, tag = 'latest', digest }: Reference,
  { isAlone, isHeld, held, builds }: ExplainedPull,
  {
    settings,
    mirror,
    upstream,
    registryClient,
  }: Pick<StatusSources, 'settings' | 'mirror' | 'upstream' | 'registryClient'>,
): Promise<(Step & AccessFindings) | undefined> {
  const { imageAccess, tags } = mirror.network() ?? {}
  if (imageAccess === undefined || tags === undefined) return undefined
  const stepOf = stepsOf('rule')
  const name = { registry, repository, reference: digest ?? tag, builds }
  const mode = settings.current().config.access.mode
  // A pull needs no verdict under `credentials`, but the reason for a refusal does.
  if (mode === 'credentials')
    await Promise.all([imageAccess.images.refresh(name), imageAccess.checks.recheckClosed(name)])
  const { isOpen, reason } = await imageAccess.images.decide(name)
  if (isOpen) {
    if (reason !== 'air-gapped') return undefined
    const text = `any pod can pull it: private is ${mode}, and ${registry} counts as air-gapped`
    return stepOf('warning', 'air-gapped', text)
  }
  const problem = imageAccess.unverified().find((known) => known.registry === registry)?.problem
  const isUnknown = mode !== 'list' && (reason === 'unverified' || reason === 'hosts-unknown')
  const wasPublic =
    held !== null &&
    isDigest(held) &&
    imageAccess.images.withdrawalOf({ ...name, digest: held }) === 'refused'
  const why = mode === 'list' ? 'it matches the private setting' : whyNotPublic(reason, problem, wasPublic)
  const who =
    isUnknown && !isHeld
      ? `no node has it, so ${registry} decides whether the pull needs credentials`
      : `${registry} authorizes each pull using the pod's credentials: ${why}`
  const { config, access } = settings.current()
  const hasEmbeddedMirror = access?.hasEmbeddedMirror?.(registry)
  // The probe below may be the first request to meet the limit.
  const isLimited = () => stopsLookups(upstream.limitOf(registry))
  const result = (state: Step['state'], text: string, response: Authorization['response'], fix?: string) => ({
    ...stepOf(isHeld || !isUnknown ? state : 'good', 'private', text),
    authorization: { response, isHeld, fix, hasEmbeddedMirror, wasPublic, isLimited: isLimited() },
  })
  if (reason === 'blocked') {
    const fix = `deploy another build; if ${registry} is at fault or down, run ${advice.command(`outage ${registry}`)}`
    return result('bad', `it was public, but ${registry} now blocks it`, 'policy', fix)
  }
  if (reason === 'import-not-shared') return result('warning', who, 'not-requested', publishingFix(name))
  const hasSecondEntry = access?.hasSecondEntry?.(registry) === true
  const image = held !== null && isDigest(held) ? { ...name, digest: held } : undefined
  const inOutage = image && tags.predictBuild(image)
  const isDeclared = tags.declarations.has(registry)
  if (image && tags.failures.lacksManifest(image) && !(isDeclared && inOutage?.isServed))
    return result('bad', who, 'unserved', unservedManifestFix(registry, inOutage?.isServed === true))
  if (isAlone && inOutage?.reason === 'public-during-outage')
    return result('warning', `${anyPod}: ${proofs['no-endpoint']}`, 'any-pod')
  if (isAlone && inOutage?.reason === 'namespaces')
    return result('warning', proofs['no-endpoint'], 'namespaces', `for other pods, ${publishingFix(name)}`)
  if (isAlone)
    return result('bad', who, 'unknown', `configure an endpoint for the registry, or ${publishingFix(name)}`)
  const isDown = upstream.unreachable().some((known) => known.registry === registry)
  const deciding = hasSecondEntry ? tags.namespaces.decide(name, 'second') : undefined
  // The recorded response may be a day old, and a name that was assigned locally has none.
  const probe =
    isHeld && !isDown
      ? await within(probeWaitMs, registryClient.probeImage(name, { held: [] })).catch(() => noResponse)
      : undefined
  const outage = probe?.cause === 'rate-limit' ? undefined : probe?.problem
  const waiting = await deciding
  const isFailing = isDown || isLimited() || isDeclared || wasPublic || probe?.cause === 'down'
  if (waiting?.state === 'served' && waiting.namespaces.length === 0)
    return { ...result('warning', `${anyPod}: ${proofs[waiting.proof]}`, 'any-pod'), outage }
  if (waiting?.state === 'served') {
    const text = `the waiting pods of ${someOf(waiting.namespaces, 3)} get ${waiting.digest}: ${proofs[waiting.proof]}`
    return { ...result('warning', text, 'namespaces'), outage }
  }
  if (waiting?.state === 'no-credentials')
    return { ...result('bad', who, 'no-credentials', adviceOn(name, waiting)), outage }
  const isBlocked = waiting !== undefined && 'pod' in waiting
  if (isBlocked && (isFailing || waiting.state === 'not-failing'))
    return { ...result('bad', who, 'blocked', adviceOn(name, waiting)), outage }
  // The decision has waited longer than the probe.
  if (isBlocked || (waiting?.state === 'unproven' && (!isFailing || probe === noResponse)))
    return result('warning', who, 'waiting', adviceOn(name, waiting))
  if (isFailing) {
    if (hasSecondEntry && inOutage?.reason === 'namespaces') {
      const others = imageAccess.images.unverified.hasNeverResponded(registry)
        ? `for other pods, ${publishingFix(name)}`
        : undefined
      const text = 'it is private, and public.duringOutage is namespaces'
      const step = result('warning', text, 'namespaces', (waiting && adviceOn(name, waiting)) ?? others)
      return { ...step, outage }
    }
    if (isDown || probe?.cause === 'down')
      return {
        ...result('bad', who, 'down', outageFix(name, config, hasSecondEntry)),
        outage,
      }
  }
  const secretFix = 'give the pod a valid pull secret; without one, containerd may report "not found"'
  if (mode === 'list') return result('good', who, 'refused', secretFix)
  const diverted = diversionFix(probe?.problem)
  if (diverted !== undefined) {
    const text = `Starling cannot verify that it is public: ${probe?.problem}`
    return result('warning', text, 'diverted', `${diverted}, or ${publishingFix(name)}`)
  }
  if (probe?.result === 'given') return result('good', who, 'served')
  if (probe?.result === 'missing') return result('bad', who, 'missing', sharingFix(name))
  if (probe?.result !== 'refused' && isUnknown)
    return result(
      'warning',
      who,
      'unknown',
      problem === undefined ? sharingFix(name) : obstructionAdvice(problem),
    )
  // Registries such as Docker Hub also refuse a repository that they lack.
  const step = result(
    'good',
    who,
    'refused',
    isHeld ? `give the pod a valid pull secret; ${sharingFix(name)}` : secretFix,
  )
  return { ...step, authorization: { ...step.authorization, mirror: probe?.mirror } }
}
