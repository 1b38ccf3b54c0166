// Whether a workload's image starts on one node while its registry is down.

import { advice } from '../../../../../base/core/advice.ts'
import {
  type KubeletRecord,
  type PullQuery,
  type RehearsedPull,
  recordedName,
  type StartObstacle,
} from '../../../../../base/core/rehearsal.ts'
import { type ClusterLookups, cacheUse, unreadableSecrets } from './kubelet.ts'
import type { RehearsedWorkload } from './workloads.ts'

/** Whether a pull secret exists. Undefined if the operator may not see it. */
export type HasSecret = (namespace: string, name: string) => boolean | undefined

export interface RehearsedNode {
  readonly name: string
  readonly hasBootEntry: boolean
  reportOf(query: PullQuery): RehearsedPull
}

/** One query, or two if it is unknown whether the pod has credentials. */
export function queriesOf(
  { namespace, pullSecrets }: RehearsedWorkload,
  image: string,
  hasSecret: HasSecret,
): PullQuery[] {
  const exist = pullSecrets.map((name) => hasSecret(namespace, name))
  const isCertain = exist.length === 0 || exist.includes(true)
  const cases = isCertain ? [true] : exist.includes(undefined) ? [true, false] : [false]
  return cases.map((hasCredentials) => ({ image, namespace, pullSecrets, hasCredentials }))
}

const fails = (code: string, reason: string, fix: string): StartObstacle => ({
  outcome: 'fails',
  code,
  reason,
  fix,
})

/** Undefined if the container starts. */
export async function judgeStart(
  workload: RehearsedWorkload,
  { image, pullPolicy }: RehearsedWorkload['images'][number],
  node: RehearsedNode,
  facts: ClusterLookups & { readonly hasSecret: HasSecret },
): Promise<StartObstacle | undefined> {
  const { namespace, isStarling } = workload
  const [{ record, obstacle } = {}, withoutCredentials] = queriesOf(workload, image, facts.hasSecret).map(
    node.reportOf,
  )
  const toPull = obstacle ?? (withoutCredentials?.obstacle && unreadableSecrets(namespace))
  if (toPull === undefined && pullPolicy !== 'Never' && !isStarling) return undefined

  let cause = pullPolicy === 'Always' ? 'its pull policy is Always' : 'the node lacks the image'
  if (pullPolicy !== 'Always' && record !== undefined) {
    const secrets = workload.pullSecrets.filter((name) => facts.hasSecret(namespace, name) !== false)
    const use = await cacheUse(
      workload,
      { node: node.name, repository: recordedName(image), record, secrets },
      facts,
    )
    if (use === 'starts') return undefined
    if ('outcome' in use) return use
    cause = `the kubelet checks credentials: ${use.cause}`
  }
  if (pullPolicy === 'Never')
    return fails(
      'never-pulled',
      `its pull policy is Never, and ${cause}`,
      'set imagePullPolicy to IfNotPresent',
    )
  if (!isStarling) return toPull
  const reason = `Starling's own pod would pull while its mirror is stopped, because ${cause}`
  const own = fails('own-image', reason, ownImageFix(pullPolicy, record))
  if (!node.hasBootEntry || toPull !== undefined) return own
  return {
    ...own,
    outcome: 'unknown',
    reason: `${reason}; only the node's boot entry, if it has one, can serve that pull`,
  }
}

function ownImageFix(pullPolicy: string | undefined, record: KubeletRecord | undefined): string {
  if (pullPolicy === 'Always')
    return 'use the pull policy IfNotPresent, and exempt the pod from admission rules that change it'
  if (record === undefined) return `preload the archive of ${advice.plugin('export --output starling.tar')}`
  return "restart the pod while the registry is up, or list its image in the kubelet's preloadedImagesVerificationAllowlist"
}
