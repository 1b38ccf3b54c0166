// The text of each decision of `admit`, and the operator's next step.

import { advice } from '../../base/core/advice.ts'
import { blockedPullCause } from '../../base/core/diversion.ts'
import type { Obstacle } from '../../base/core/lookup.ts'
import { withSubjects } from '../../base/core/problems.ts'
import { pageProblem, type TagCheck } from '../../base/core/tag-check.ts'
import type { PulledName } from '../access/rules/pulling-pods.ts'
import type { OutageDecision, OutageProof, TagDecision, TagReason } from './facts.ts'

export const oldBuildRule = 'an old build is served only to a waiting pod whose imagePullPolicy is not Always'

const tagReasons: Readonly<Record<TagReason, (registry: string, check?: TagCheck) => string>> = {
  'unknown-tag': () => 'no live node knows the tag',
  import: () => 'an import defines the tag',
  'no-upstream': (registry) => `containerd has no endpoint that resolves tags of ${registry}`,
  failed: (registry) => `containerd has failed at ${registry}`,
  page: pageProblem,
  unserved: (registry) => `${registry} does not serve the content of its build`,
  check: problemOf,
  untried: () => 'the kubelet may have further credentials',
  withdrawn: (registry) => `${registry} has withdrawn the image`,
}

function problemOf(registry: string, check?: TagCheck): string {
  if (check !== undefined && 'problem' in check) return check.problem
  if (check?.state !== 'refused' && check?.state !== 'missing') return `${registry} has not served the tag`
  if (check.page) return pageProblem(registry)
  if (check.isBlocked) return `${registry} blocks the image`
  return `${check.mirror ?? registry} ${check.state === 'refused' ? 'refuses anonymous requests' : 'does not have the tag'}`
}

/** Why the registry or the cluster resolves a tag. */
export function detailOf(registry: string, decision: TagDecision): string {
  const { basis, isReplaced, check } = decision
  if (isReplaced && basis !== 'unchecked') return `${tagReasons.unserved(registry)}, and ${oldBuildRule}`
  if ('digest' in decision)
    return basis === 'moved'
      ? `the tag has moved: ${registry} serves ${decision.digest}`
      : `${registry} confirms ${decision.digest}`
  const why = tagReasons[decision.reason](registry, check)
  if (basis === 'unchecked') return `the tag was not checked: ${why}`
  return basis === 'registry' ? `containerd tries the registry: ${why}` : why
}

export const outageProofs: Readonly<Record<OutageProof, string>> = {
  confirmed: 'the registry is down for this node and its peers',
  reported: 'their status has a server error of the registry',
  limited: 'the registry has a rate limit for this node',
  page: 'the registry sends a web page',
  declared: 'the registry is declared down',
  'no-endpoint': 'containerd has no endpoint for the registry',
  refused: 'the image was public, and the registry now requires credentials',
}

const avoidNewerBuild =
  "move the blocking pod to a node without the newer build, or name its build's digest in it"

/** Why the cluster has not served a pull. Undefined if it has, or if no waiting pod is known. */
export function obstacleOf(
  { registry, repository }: PulledName,
  decision: OutageDecision,
): Obstacle | undefined {
  const declare = `run ${advice.plugin(`outage ${registry}`)}, which also admits revoked secrets`
  const blocks = (pod: string, because: string) => ({
    reason: `a pod blocks it in an outage, because ${because}`,
    fix: 'delete the blocking pod',
    ifBroken: 'delete the pod that blocks it',
    subject: `pod ${pod}`,
  })
  switch (decision.state) {
    case 'unread-namespace': {
      const fix =
        "wait for the kubelet's retry; if that fails too, check that Starling reaches the API server and may get namespaces"
      return {
        reason: 'Starling cannot read the namespace of a pod that names the image',
        fix,
        ifBroken: fix,
      }
    }
    case 'no-record':
      return blocks(decision.pod, 'it has no record for the repository')
    case 'other-build':
      return blocks(decision.pod, 'no node serves its older build')
    case 'older-build':
      return {
        ...blocks(decision.pod, 'its namespace has run only an older build than the one on this node'),
        fix: avoidNewerBuild,
        ifBroken: avoidNewerBuild,
      }
    case 'not-failing':
      return {
        reason: 'a pod blocks it, because its status has no server error',
        subject: `pod ${decision.pod}`,
        fix: `check the blocking pod's secret, or if the registry is broken, ${declare}`,
        ifBroken: declare,
      }
    case 'no-credentials': {
      const fix = `create the Secret, or correct its entry for the registry. If the image needs no login, ${advice.publish('REPOSITORY')}, which opens it to every pod. Otherwise run ${advice.plugin(`outage ${registry}`)}, after which any pod on that node may be able to run the image`
      return {
        reason: "the pull had no credentials, so the pod's pull Secret is probably missing",
        subject: `secret ${decision.secret}`,
        fix,
        ifBroken: fix,
      }
    }
    case 'unproven':
      return {
        isUnproven: true,
        reason: 'the image is private, and the outage is not confirmed',
        fix: `check the pod's events for a refused secret; otherwise, if the registry is broken, ${declare}`,
        ifBroken: declare,
      }
    case 'no-pod':
      if (decision.lacks === 'build')
        return {
          reason: 'no node has all layers of the build that the namespace has run',
          fix: `wait for the registry, or roll back to an image that ${advice.plugin('images')} lists as available offline`,
          needsRun: true,
        }
      return (
        decision.lacks && {
          reason: "the pod's namespace has never run this private image with that pull secret",
          fix: 'wait for the registry, or start the pod in a namespace that has run the image',
          needsRun: !decision.isAirGapped,
          ...(decision.isAirGapped && {
            fix: `start the pod in a namespace that has run the image, or ${advice.publish('REPOSITORY')}, which makes that repository public to every pod`,
            subject: `repository ${registry}/${repository}`,
          }),
        }
      )
    default:
      return undefined
  }
}

/**
 * The next step if a registry resolves a private image's name, but does not serve its manifest. That is no proof of an outage.
 * @param opensInOutage whether a declaration would let the cluster serve the image
 */
export function unservedManifestFix(registry: string, opensInOutage: boolean): string {
  const check = `check the policies, the rate limit and the storage of ${registry}`
  return opensInOutage
    ? `${check}; if it is at fault, run ${advice.command(`outage ${registry}`)}, so that peers serve the image`
    : check
}

/** The operator's next step for a waiting pod that has a record. */
export function adviceOn(name: PulledName, decision: OutageDecision): string | undefined {
  const obstacle = decision.state === 'no-pod' ? undefined : obstacleOf(name, decision)
  return obstacle?.subject
    ? withSubjects(`${obstacle.reason}; ${obstacle.fix}`, [obstacle.subject])
    : obstacle?.fix
}

/**
 * Why containerd may have failed at the registry. A pod's owner reads it, so it depends only on the registry's response. That response
 * was to an anonymous request, and containerd's own may differ.
 */
export function failureCause(registry: string, check: TagCheck): string {
  switch (check.state) {
    case 'refused':
    case 'missing':
      if (check.page) return pageProblem(registry)
      if (check.isBlocked)
        return `${registry} blocks the image; check that registry's policies, such as those on vulnerabilities`
      return `not found, or not authorized at ${check.mirror ?? registry}; check the image's name and the pod's imagePullSecrets`
    case 'served':
      return `${registry} serves the image to Starling, but not to containerd; check the pod's imagePullSecrets, and containerd's proxy and CA`
    case 'no-upstream':
      return `containerd has no endpoint for ${registry}`
    default:
      if ('isDiverted' in check) return blockedPullCause(check.problem)
      // The rest is advice on Starling's own settings.
      return `unavailable, not found or not authorized; Starling's own request failed: ${check.problem.replace(/;.*/, '')}`
  }
}
