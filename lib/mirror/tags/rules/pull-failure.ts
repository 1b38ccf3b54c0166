// Explains a failed pull to the operator. Unlike the error that a pod sees, this may depend on the cluster's images and pods.

import { advice } from '../../../base/core/advice.ts'
import type { Obstacle } from '../../../base/core/lookup.ts'
import { withoutProxyHint } from '../../../base/core/proxy-hint.ts'
import type { TagCheck } from '../../../base/core/tag-check.ts'

export type FailureFacts = {
  readonly registry: string
  /** Whether the cluster holds the name or the part. */
  readonly isHeld: boolean
} & (
  | { readonly step: 'manifest' | 'layer' }
  | {
      readonly step: 'name'
      /** Starling's own request, after containerd's. */
      readonly check: TagCheck
      readonly isPrivate: boolean
      readonly obstacle?: Obstacle | undefined
    }
)

export interface Diagnosis {
  readonly reason: string
  /** One next step. It does not name the image, so that images with the same cause share it. */
  readonly fix: string
  /** The pull would succeed if the registry worked. */
  readonly needsRegistry: boolean
}

type Explanation = Omit<Diagnosis, 'needsRegistry'>
type NameFacts = Extract<FailureFacts, { step: 'name' }>

const explainFix = () => `run ${advice.command('explain IMAGE')}`
const eventsFix = () =>
  advice.either({ pod: "read containerd's error in the pod's events", host: "read containerd's error" })
const secret = () => advice.either({ pod: "the pod's imagePullSecrets", host: "the pull's credentials" })
const importFix = () =>
  `import an archive with ${advice.command('import FILE')}${advice.either({ pod: ', but not a private image: every pod may pull an import', host: '' })}`
const waitOrImport = () => `wait for the registry, or ${importFix()}`

/** @param state the registry's current state on this node, which may have changed since the failure */
export function diagnose(facts: FailureFacts, state: 'down' | 'recovered' | 'other'): Diagnosis {
  const { registry } = facts
  const hasFailed = facts.step === 'name' && (facts.check.state === 'down' || 'page' in facts.check)
  if (hasFailed && state === 'recovered') {
    const fix = advice.either({
      pod: 'wait up to five minutes for the kubelet to retry, or delete the pod',
      host: 'pull it again',
    })
    return {
      reason: `${registry} was down at the last attempt, and has recovered`,
      fix,
      needsRegistry: false,
    }
  }
  const needsRegistry = hasFailed || state === 'down'
  if (facts.step !== 'name') return { ...ofPart(facts, needsRegistry), needsRegistry }
  return { ...(needsRegistry ? inOutage(facts) : withRegistry(facts)), needsRegistry }
}

function ofPart({ registry, step, isHeld }: FailureFacts, isDown: boolean): Explanation {
  const part = step === 'layer' ? 'one of its layers' : 'its manifest'
  const missing = step === 'layer' ? 'one of its layers is missing on every node' : `no node has ${part}`
  const reason = isHeld ? `no peer has served ${part}` : missing
  if (isDown) return { reason, fix: isHeld ? explainFix() : waitOrImport() }
  return {
    reason: `${reason}, and ${registry} does not serve it`,
    fix:
      step === 'layer'
        ? `push the image again, or check the storage of ${registry}`
        : `check the rate limit and the storage of ${registry}`,
  }
}

function inOutage({ isHeld, isPrivate, obstacle }: NameFacts): Explanation {
  // A namespace's build may have lost its tag, so an obstacle counts even if the name is not held.
  if (obstacle !== undefined) return obstacle
  if (!isHeld) return { reason: 'no node has the image', fix: waitOrImport() }
  if (!isPrivate) return { reason: 'no build in the cluster suits the pull', fix: explainFix() }
  return {
    reason: 'the image counts as private, so only its registry can authorize the pull',
    fix: `wait for the registry, or see the options with ${advice.command('explain IMAGE')}`,
  }
}

function withRegistry({ registry, check, isHeld, obstacle }: NameFacts): Explanation {
  // Starling has no credentials, so it cannot tell a refused secret from a registry that fails after the login.
  const ifBroken =
    obstacle?.ifBroken === undefined ? '' : `; if the registry is broken instead, ${obstacle.ifBroken}`
  switch (check.state) {
    case 'refused':
    case 'missing': {
      const host = check.mirror ?? registry
      if (check.state === 'missing')
        return {
          reason: `${host} is up, but lacks the image or hides it`,
          fix: `check the image's name and tag, and for a private image ${secret()}${ifBroken}`,
        }
      return {
        reason: `${host} is up and requires credentials, but containerd's pull has failed there`,
        fix: `renew ${secret()}, and check that the image ${isHeld ? 'still exists' : 'has that name'}${ifBroken}`,
      }
    }
    case 'served':
      return {
        reason: `${registry} serves the image to Starling, but not to containerd`,
        fix: `check ${secret()}, and containerd's proxy and CA`,
      }
    case 'no-upstream':
      return {
        reason: `containerd has no endpoint for ${registry}`,
        fix: isHeld ? explainFix() : importFix(),
      }
    default:
      return {
        reason: `containerd has failed at ${registry}, and so has Starling (${withoutProxyHint(check.problem)})`,
        fix: obstacle?.ifBroken === undefined ? eventsFix() : `repair the registry, or ${obstacle.ifBroken}`,
      }
  }
}
