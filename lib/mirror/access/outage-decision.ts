// The result of a private pull while its registry may be down, and the operator's next step for each.

import { advice } from '../../base/core/advice.ts'
import type { Digest } from '../../base/core/digest.ts'
import type { Obstacle } from '../../base/core/lookup.ts'
import type { PodFacts } from '../../base/core/pods.ts'
import type { PulledName } from './rules/pulling-pods.ts'

/**
 * How Starling knows that a registry is down, or that it need not be:
 *
 * - `confirmed`: it fails for this node and its peers.
 * - `reported`: the status of each waiting pod has its server error.
 * - `limited`: it limits the rate of this node and of each waiting pod.
 * - `page`: it sends a page in place of the manifest, to Starling and to containerd.
 * - `declared`: an operator has declared the outage.
 * - `no-endpoint`: containerd has no host for it outside the cluster.
 * - `refused`: the image was public, and the registry now refuses the pull.
 */
export type OutageProof =
  'confirmed' | 'reported' | 'limited' | 'page' | 'declared' | 'no-endpoint' | 'refused'

/**
 * - `served`: the pull gets `digest`. If any pod may, `namespaces` is empty.
 * - `unproven`: it would, if the registry were known to be down.
 * - `untried`: it will, once the kubelet has tried all of the pod's credentials.
 * - `no-record`: `pod` names the image, but has no record for a private build of its repository.
 * - `other-build`: `pod` waits too, but no node serves its own build, which is older.
 * - `older-build`: `pod` waits, but this node has a newer build of the tag than its namespace has run.
 * - `not-failing`: the registry fails for a pod, but may have refused the secret of `pod`.
 * - `no-pod`: no pod waits for a build that it has run, and that a node can serve. `lacks` is set if a pod does wait.
 */
export type NamespaceDecision =
  | {
      readonly state: 'served'
      readonly digest: Digest
      readonly proof: OutageProof
      readonly namespaces: string[]
    }
  | { readonly state: Blocking; readonly pod: string }
  | { readonly state: 'unproven' | 'untried' }
  | { readonly state: 'no-pod'; readonly lacks?: 'record' | 'build'; readonly isAirGapped?: true }

type Blocking = 'no-record' | 'other-build' | 'older-build' | 'not-failing'

export const noPod = { state: 'no-pod' } as const
export const blockedBy = (state: Blocking, { namespace, name }: PodFacts) => ({
  state,
  pod: `${namespace}/${name}`,
})

/** Why the cluster has not served a pull. Undefined if it has, or if no waiting pod is known. */
export function obstacleOf(
  { registry, repository }: PulledName,
  decision: NamespaceDecision,
): Obstacle | undefined {
  const declare = `run ${advice.plugin(`outage ${registry}`)}, which also admits revoked secrets`
  const blocks = (pod: string, because: string) => ({
    reason: `the pod ${pod} blocks it in an outage, because ${because}`,
    fix: 'delete that pod',
    ifBroken: `delete the pod ${pod}, which blocks it`,
  })
  switch (decision.state) {
    case 'no-record':
      return blocks(decision.pod, 'it has no record for the repository')
    case 'other-build':
      return blocks(decision.pod, 'no node serves its older build')
    case 'older-build':
      return {
        ...blocks(decision.pod, 'its namespace has run only an older build than the one on this node'),
        fix: "move that pod to a node without the newer build, or name its build's digest in it",
      }
    case 'not-failing':
      return {
        reason: `the pod ${decision.pod} blocks it, because its status has no server error`,
        fix: `check that pod's secret, or if the registry is broken, ${declare}`,
        ifBroken: declare,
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
        }
      return (
        decision.lacks && {
          reason: "the pod's namespace has never run this private image with that pull secret",
          fix: decision.isAirGapped
            ? `start the pod in a namespace that has run the image, or ${advice.publish(`${registry}/${repository}`)}, which makes that repository public to every pod`
            : 'wait for the registry, or start the pod in a namespace that has run the image',
        }
      )
    default:
      return undefined
  }
}

/** The operator's next step for a waiting pod that has a record. */
export function adviceOn(name: PulledName, decision: NamespaceDecision): string | undefined {
  const obstacle = decision.state === 'no-pod' ? undefined : obstacleOf(name, decision)
  return obstacle && ('pod' in decision ? `${obstacle.reason}; ${obstacle.fix}` : obstacle.fix)
}
