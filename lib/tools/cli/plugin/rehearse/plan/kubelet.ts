// Whether a kubelet starts an image that its node has without a pull. It follows `MustAttemptImagePull` of Kubernetes 1.36.

import { advice } from '../../../../../base/core/advice.ts'
import type { KubeletRecord, StartObstacle } from '../../../../../base/core/rehearsal.ts'
import type { RehearsedWorkload } from './workloads.ts'

/** The kubelet's `imagePullCredentialsVerificationPolicy`, which is `NeverVerify` while its feature gate is off. */
export interface KubeletPolicy {
  readonly name: string
  readonly allowlist: readonly string[]
}

/** The facts that cost a request each, so they are read only if a result depends on them. Undefined means unknown. */
export interface ClusterLookups {
  kubeletPolicy(node: string): Promise<KubeletPolicy | undefined>
  secretUid(namespace: string, name: string): Promise<string | undefined>
}

export interface CachedImage {
  readonly node: string
  /** Without its tag and digest. */
  readonly repository: string
  readonly record: KubeletRecord
  /** The pod's pull secrets, except for those that are known not to exist. */
  readonly secrets: readonly string[]
}

/** With a `cause`, the kubelet pulls the image again. */
export type CacheUse = 'starts' | { readonly cause: string } | StartObstacle

const unknown = (code: string, reason: string, fix: string): StartObstacle => ({
  outcome: 'unknown',
  code,
  reason,
  fix,
})

const isListed = (allowlist: readonly string[], repository: string) =>
  allowlist.some((one) => (one.endsWith('/*') ? repository.startsWith(one.slice(0, -1)) : one === repository))

export async function cacheUse(
  { namespace, serviceAccountUid }: Pick<RehearsedWorkload, 'namespace' | 'serviceAccountUid'>,
  { node, repository, record, secrets }: CachedImage,
  lookups: ClusterLookups,
): Promise<CacheUse> {
  if (record.isForAnyPod || record.serviceAccounts?.some(({ uid }) => uid === serviceAccountUid))
    return 'starts'
  const recorded = (record.secrets ?? []).filter(({ name }) => secrets.includes(name))
  const uids = await Promise.all(recorded.map(({ name }) => lookups.secretUid(namespace, name)))
  if (recorded.some(({ uid }, index) => uid === uids[index])) return 'starts'

  const policy = await lookups.kubeletPolicy(node)
  if (policy?.name === 'NeverVerify') return 'starts'
  if (policy?.name === 'NeverVerifyAllowlistedImages' && isListed(policy.allowlist, repository))
    return 'starts'
  if (record.state === 'unmounted')
    return {
      outcome: 'unchecked',
      code: 'kubelet-records',
      reason:
        "the kubelet may check credentials before it reuses an image, and Starling's pod does not mount its records",
      fix: `to include these checks, run ${advice.plugin('install --set kubeletDir=/var/lib/kubelet')}`,
    }
  if (policy === undefined)
    return unknown(
      'kubelet-settings',
      "the node has the image, but the kubelet's credential checks cannot be read",
      'rehearse with the permission to get nodes/proxy',
    )
  if (record.state === 'unreadable')
    return unknown(
      'kubelet-records',
      "the node has the image, but the kubelet checks credentials, and Starling's pod cannot read its records",
      "set the chart value kubeletDir to the kubelet's root directory",
    )
  if (record.state === 'none')
    return policy.name === 'NeverVerifyPreloadedImages'
      ? 'starts'
      : { cause: `its policy ${policy.name} also checks preloaded images` }
  if (!record.hasSecrets)
    return { cause: 'it has pulled the image only under another name, or for another service account' }
  if (secrets.length === 0) return { cause: 'it has pulled the image with a Secret, and the pod has none' }
  if (uids.includes(undefined)) return unreadableSecrets(namespace)
  return unknown(
    'other-secret',
    `the kubelet has pulled the image with ${recorded.length > 0 ? 'an earlier Secret of that name' : 'another Secret'}, and reuses it only if the credentials are the same`,
    'start the pod on these nodes while the registry is up',
  )
}

export const unreadableSecrets = (namespace: string): StartObstacle =>
  unknown(
    'secret-unreadable',
    "the result depends on the pod's pull secrets, which you may not see",
    `rehearse with the permission to get Secrets in ${namespace}`,
  )
