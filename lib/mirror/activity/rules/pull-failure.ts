// Explains a failed pull to the operator. Unlike the error that a pod sees, this may depend on the cluster's images and pods.

import { advice } from '../../../base/core/advice.ts'
import { blockedPullFix } from '../../../base/core/diversion.ts'
import type { Obstacle } from '../../../base/core/lookup.ts'
import { withoutProxyHint } from '../../../base/core/proxy-hint.ts'
import { describeLimit, limitFix, type RateLimit, stopsDownload } from '../../../base/core/rate-limit.ts'
import { someOf } from '../../../base/core/some-of.ts'
import type { TagCheck } from '../../../base/core/tag-check.ts'
import { oldBuildRule, unservedManifestFix } from '../../admission/reasons.ts'

export type FailureFacts = {
  readonly registry: string
  /** Whether the cluster holds the name or the part. */
  readonly isHeld: boolean
} & (
  | {
      readonly step: 'manifest' | 'layer'
      /** The cluster holds a public build under the tag, which the registry has replaced. */
      readonly hasOldBuild?: boolean
      /** The registry has authorized the pull, so the cluster has not tried to serve the manifest. */
      readonly isLeftToRegistry?: boolean
      /** The registry was down when the download failed. */
      readonly isInOutage?: boolean
      /** Describes a forbidden redirect that Starling's own request for the part has met. */
      readonly diversion?: string | undefined
    }
  | {
      readonly step: 'name'
      /** Starling's own request, after containerd's. */
      readonly check: TagCheck
      readonly isPrivate: boolean
      /** The cluster has left the pull to the registry, whether or not it has a suitable build. */
      readonly isDelegated?: boolean
      readonly obstacle?: Obstacle | undefined
    }
)

/** The cluster's knowledge of the repository of a failing image. */
export interface RepositoryFacts {
  /** The cluster has builds of it, and none is public. */
  readonly isPrivate: boolean
  readonly tags: readonly string[]
  /** `public.duringOutage` is false. */
  readonly isClosedInOutage?: boolean
}

/** A pod that waits for the image. */
export interface Puller {
  /** Its pull secrets, as `NAMESPACE/NAME`. */
  readonly secrets: readonly string[]
  /** The registry's response, if containerd's error shows it. From 2.1, that error omits a 404, and any failure of a token service. */
  readonly response: 'refused' | 'missing' | 'limited' | 'failed' | undefined
}

export interface Circumstances {
  readonly repository?: RepositoryFacts
  readonly puller?: Puller | undefined
  /** The registry's current rate limit. */
  readonly limit?: RateLimit | undefined
  /** The outage is only assumed, so the fix prepares for one. */
  readonly isRehearsal?: boolean
}

export interface Diagnosis {
  readonly reason: string
  /** One next step. Like the reason, it names no image, pod or secret, so that pulls with the same cause share it. */
  readonly fix: string
  /** The objects that the fix concerns. */
  readonly subjects?: readonly string[]
  /** The pull would succeed if the registry worked. */
  readonly needsRegistry: boolean
}

type Explanation = Omit<Diagnosis, 'needsRegistry'>
type NameFacts = Extract<FailureFacts, { step: 'name' }>

const ofObstacle = ({ reason, fix, subject }: Obstacle): Explanation => ({
  reason,
  fix,
  subjects: subject === undefined ? [] : [subject],
})
const explainFix = () => `run ${advice.command('explain IMAGE')}`
const eventsFix = () =>
  advice.either({ pod: "read containerd's error in the pod's events", host: "read containerd's error" })
const secret = () => advice.either({ pod: "the pod's imagePullSecrets", host: "the pull's credentials" })
const runOnceFix = 'while the registry is up, run the workload once'
const importFix = () => `import an archive with ${advice.command('import FILE')}`
const retryFix = () =>
  advice.either({
    pod: 'wait up to five minutes for the kubelet to retry, or delete the pod',
    host: 'pull it again',
  })
/** The kubelet's backoff would otherwise delay the effect of a fix by up to five minutes. */
const thenRetry = () => advice.either({ pod: '; then delete the pod to retry at once', host: '' })

/**
 * In Kubernetes, every pod may pull an imported image. Importing a private image would expose it, so the fix suggests an import only if
 * the image may be public.
 */
function missingImageFix({ repository, puller, isRehearsal }: Circumstances): string {
  const first = isRehearsal ? runOnceFix : 'wait for the registry'
  const mayBePrivate = repository?.isPrivate || puller?.secrets.length
  const spread = isRehearsal ? `run ${advice.command('spread IMAGE')}, or ` : ''
  return advice.either({
    pod: mayBePrivate ? first : `${first}, or if the image is public, ${spread}${importFix()}`,
    host: `${first}, or ${importFix()}`,
  })
}

/**
 * Explains a failed pull. The reason describes only what happened in the last attempt. It never states whether the registry is down
 * now, because another node may have newer information about that.
 * @param state the registry's current state on this node, which may have changed since the failure
 */
export function diagnose(
  facts: FailureFacts,
  state: 'down' | 'recovered' | 'other',
  known: Circumstances = {},
): Diagnosis {
  const { registry } = facts
  const diversion =
    facts.step === 'name' ? 'isDiverted' in facts.check && facts.check.problem : facts.diversion
  if (diversion && state !== 'down')
    return { reason: diversion, fix: blockedPullFix(diversion), needsRegistry: false }
  if (facts.step === 'name' && facts.check.limit !== undefined && state !== 'down')
    return { ...underLimit(facts, facts.check.limit, known), needsRegistry: false }
  const hasFailed = facts.step === 'name' && (facts.check.state === 'down' || 'page' in facts.check)
  if ((facts.step === 'name' ? hasFailed : facts.isInOutage) && state === 'recovered')
    return {
      reason: `the last attempt was during an outage of ${registry}`,
      fix: retryFix(),
      needsRegistry: false,
    }
  const needsRegistry = hasFailed || state === 'down'
  if (facts.step !== 'name') return { ...ofPart(facts, needsRegistry, known), needsRegistry }
  return { ...(needsRegistry ? inOutage(facts, known) : withRegistry(facts, known)), needsRegistry }
}

function ofPart(
  { registry, step, isHeld, hasOldBuild, isLeftToRegistry }: Exclude<FailureFacts, NameFacts>,
  isDown: boolean,
  known: Circumstances,
): Explanation {
  const part = step === 'layer' ? 'one of its layers' : 'its manifest'
  const missing = step === 'layer' ? 'one of its layers is missing on every node' : `no node has ${part}`
  const reason = isHeld ? `no peer has served ${part}` : missing
  if (isHeld && isLeftToRegistry)
    return {
      reason: `${registry} does not serve its manifest`,
      fix: unservedManifestFix(registry, !known.repository?.isClosedInOutage),
    }
  if (isDown) return { reason, fix: isHeld ? explainFix() : missingImageFix(known) }
  const rule = hasOldBuild ? `; ${oldBuildRule}` : ''
  if (known.limit && stopsDownload(known.limit, step === 'manifest'))
    return { reason: `${reason}, and ${registry} has ${describeLimit(known.limit)}${rule}`, fix: limitFix }
  return {
    reason: `${reason}, and ${registry} does not serve it${rule}`,
    fix:
      step === 'layer'
        ? `push the image again, or check the storage of ${registry}`
        : `check the rate limit and the storage of ${registry}`,
  }
}

function underLimit(facts: NameFacts, met: RateLimit, { limit }: Circumstances): Explanation {
  const { registry, isHeld, isPrivate, isDelegated, obstacle } = facts
  if (limit === undefined)
    return { reason: `the last attempt was during a rate limit of ${registry}`, fix: retryFix() }
  const because = (reason: string, fix: string) => ({
    reason: `${registry} has ${describeLimit(met)}, and ${reason}`,
    fix,
  })
  const retry = `wait for the retry; if that fails too, ${explainFix()}`
  if (obstacle !== undefined && !obstacle.isUnproven)
    return { ...ofObstacle(obstacle), ...because(obstacle.reason, obstacle.fix) }
  if (!isHeld && obstacle === undefined) return because('no node has the image', limitFix)
  if (isPrivate) return because('the image counts as private', retry)
  return isDelegated
    ? because("the cluster serves its build only after the pull's credentials have been tried", retry)
    : because('the cluster has not served the pull', explainFix())
}

function inOutage({ isHeld, isPrivate, obstacle }: NameFacts, known: Circumstances): Explanation {
  // A namespace's build may have lost its tag, so an obstacle counts even if the name is not held.
  if (obstacle !== undefined)
    return { ...ofObstacle(obstacle), ...(known.isRehearsal && obstacle.needsRun && { fix: runOnceFix }) }
  if (!isHeld) return { reason: 'no node has the image', fix: missingImageFix(known) }
  if (!isPrivate) return { reason: 'no build in the cluster suits the pull', fix: explainFix() }
  return {
    reason: 'the image counts as private, so only its registry can authorize the pull',
    fix: `${known.isRehearsal ? '' : 'wait for the registry, or '}see the options with ${advice.command('explain IMAGE')}`,
  }
}

/**
 * Starling has no credentials, so a registry that requires them responds alike to a wrong name, a deleted tag and a refused secret.
 * Unless the pod's error shows which it is, the fix begins with the likeliest. If a secret does not exist, the kubelet pulls without it,
 * and reports that only in an event, which Starling may not read.
 */
function ofRejection(
  host: string,
  { check, isHeld, obstacle }: NameFacts,
  { repository, puller }: Circumstances,
): Explanation {
  const { secrets, response } = puller ?? {}
  const named = secrets?.map((name) => `secret ${name}`) ?? []
  const hasNone = secrets?.length === 0
  const credentials = hasNone ? 'a pull without imagePullSecrets' : secret()
  const renew = hasNone
    ? 'give the pod valid imagePullSecrets'
    : advice.either({
        pod: 'renew the pull secret, or create it if it does not exist',
        host: `renew ${secret()}`,
      })
  const ofObstacle = obstacle?.ifBroken && obstacle.subject ? [obstacle.subject] : []
  const subjects = [...named, ...ofObstacle]
  const otherwise = (condition: string) =>
    obstacle?.ifBroken === undefined ? '' : `; ${condition}, ${obstacle.ifBroken}`
  if (response === 'limited')
    return { reason: `${host} has a rate limit on ${credentials}`, fix: limitFix, subjects: named }
  if (response === 'failed')
    return {
      reason: `${host} responds with a server error`,
      subjects: ofObstacle,
      fix: `repair the registry${otherwise("to start the image from the cluster's copy instead")}`,
    }
  if (response === 'refused')
    return {
      reason: `${host} has refused ${credentials}${named.length > 0 ? ', or they do not exist' : ''}`,
      subjects,
      fix: `${renew}${thenRetry()}${otherwise('if the registry refuses valid credentials')}`,
    }
  // Some registries hide a private image behind 404.
  const isMissing = response === 'missing' || check.state === 'missing'
  const refusal = isMissing ? `hides it from ${credentials}` : `refuses ${credentials}`
  if (isHeld)
    return {
      reason: `${host} has deleted the image, or ${refusal}`,
      subjects,
      fix: `push the image again if the registry lacks it, or else ${renew}${thenRetry()}${otherwise("to start it from the cluster's copy instead")}`,
    }
  const tags = repository?.tags.length
    ? `; the cluster has only the ${repository.tags.length === 1 ? 'tag' : 'tags'} ${someOf(repository.tags)}`
    : ''
  return {
    reason: `${host} has no such image, or ${refusal}${tags}`,
    fix: `correct the image's name or tag, or push the image; if the registry has it, ${renew}`,
    subjects: named,
  }
}

function withRegistry(facts: NameFacts, known: Circumstances): Explanation {
  const { registry, check, isHeld, obstacle } = facts
  switch (check.state) {
    case 'refused':
    case 'missing':
      if (check.isBlocked)
        return {
          reason: `${registry} blocks the image`,
          fix: `deploy another build, or lift the block in the policies of ${registry}`,
        }
      return ofRejection(check.mirror ?? registry, facts, known)
    case 'served':
      if (known.puller?.response === 'limited') return ofRejection(registry, facts, known)
      return {
        reason: `${registry} serves the image to Starling, but not to containerd`,
        fix: `check ${secret()}, and containerd's proxy and CA`,
      }
    case 'no-upstream':
      return {
        reason: `containerd has no endpoint for ${registry}`,
        fix: isHeld
          ? explainFix()
          : `${importFix()}${advice.either({ pod: ', which every pod may then pull', host: '' })}`,
      }
    default:
      return {
        ...(obstacle?.ifBroken && ofObstacle(obstacle)),
        reason: `containerd has failed at ${registry}, and so has Starling (${withoutProxyHint(check.problem)})`,
        fix: obstacle?.ifBroken === undefined ? eventsFix() : `repair the registry, or ${obstacle.ifBroken}`,
      }
  }
}
