// The only rule for "who resolves this tag?" under `resolveTags: current`. builds.ts chooses among the cluster's builds.

import type { Digest } from '../../../base/core/digest.ts'
import type { ManifestHead, MirrorEntry } from '../../../base/core/lookup.ts'
import { pageProblem, type TagCheck } from '../../../base/core/tag-check.ts'

/** Why any pod may pull a build: it was imported, `public.repositories` lists it, or the registry has served it anonymously. */
export type PublicBasis = 'import' | 'setting' | 'served'

export interface TagFacts {
  /** The builds that the cluster holds under the tag. */
  readonly held: readonly Digest[]
  /** One of Starling's imports defines the tag for the pull's platform. */
  readonly isImport: boolean
  /** Undefined if hosts.toml has no second entry, so that a miss is final. */
  readonly entry: MirrorEntry | undefined
  /** The basis on which the cluster's newest build is public, if it has one. */
  readonly publicBy: PublicBasis | undefined
  /** `private` does not cover the repository, so `imageAccess` has not examined the build. */
  readonly isUnrestricted: boolean
  /** Absent until the registry has been requested. */
  readonly check?: TagCheck | undefined
  /** The last pull could not download the registry's build, and Starling cannot either. */
  readonly hasDownloadFailed?: boolean
  /** The pulling pod is known to have a policy other than `Always`, or an outage is declared. */
  readonly acceptsOldBuild?: boolean
  /** The registry sends a page in place of the manifest, and containerd has received it too. It never reaches the second entry. */
  readonly hasPage?: boolean
  /** The last pull was left to the registry, and has stored no image. */
  readonly isRetry?: boolean
  /** The registry may have refused only this attempt's credentials, and the kubelet may have others to try. */
  readonly hasUntriedCredentials?: boolean
  /** The registry blocks the tag, or the check has just shown that the cluster's build is no longer public. */
  readonly isWithdrawn?: boolean
}

/**
 * `detail` gives the reason.
 *
 * - `unchanged`: the registry serves a build that the cluster holds under the tag.
 * - `moved`: it serves another one.
 * - `registry`: containerd must request it.
 * - `import`: an import defines the tag.
 * - `unchecked`: the registry cannot serve the tag, so the cluster does.
 * - `cluster`: no registry was requested, because there is none or no node has the tag.
 */
export type TagDecision = {
  readonly detail: string
  /** The registry has named a build that it does not serve, so any other build is known to be old. */
  readonly isReplaced?: true
} & (
  | {
      readonly basis: 'unchanged' | 'moved'
      readonly digest: Digest
      readonly head: ManifestHead | undefined
    }
  | { readonly basis: 'registry' | 'import' | 'unchecked' | 'cluster' }
)

type FailedTagCheck = Exclude<TagCheck, { state: 'served' | 'no-upstream' }>

const unchecked = (why: string): TagDecision => ({
  basis: 'unchecked',
  detail: `the tag was not checked: ${why}`,
})
const delegated = (why: string): TagDecision => ({
  basis: 'registry',
  detail: `containerd tries the registry: ${why}`,
})

/**
 * Starling's imports come first, then the registry, and then the cluster. Call it only for a build that `imageAccess` has opened. Without a
 * `check`, the result `registry` means that one is needed.
 */
export function decideTag(registry: string, facts: TagFacts): TagDecision {
  const { held, entry, check, publicBy } = facts
  if (held.length === 0) return { basis: 'cluster', detail: 'no live node knows the tag' }
  if (facts.isImport) return { basis: 'import', detail: 'an import defines the tag' }
  if (facts.isWithdrawn) return delegated(`${registry} has withdrawn the image`)
  if (facts.hasUntriedCredentials) return delegated('the kubelet may have further credentials')
  // Even without `private`, a registry that requires credentials decides on a build that was never public.
  const mayReplaceRegistry =
    !facts.isUnrestricted || publicBy !== undefined || (check !== undefined && check.state !== 'refused')
  if (entry === 'second' && mayReplaceRegistry) return unchecked(`containerd has failed at ${registry}`)
  if (check === undefined) return delegated('Starling has not requested the tag')
  if (check.state === 'no-upstream')
    return { basis: 'cluster', detail: `containerd has no endpoint that resolves tags of ${registry}` }
  if (facts.hasPage && mayReplaceRegistry) return unchecked(pageProblem(registry))
  if (!facts.hasDownloadFailed || !mayReplaceRegistry) return decideByCheck(registry, check, facts)
  const problem = `${registry} does not serve the content of its build`
  // The download was that of a page, which names no build.
  if ('page' in check) return unchecked(problem)
  if (facts.acceptsOldBuild) return { ...unchecked(problem), isReplaced: true }
  const decision = decideByCheck(registry, check, facts)
  return decision.basis === 'unchecked'
    ? decision
    : { ...decision, detail: `${problem}, and ${oldBuildRule}`, isReplaced: true }
}

export const oldBuildRule = 'an old build is served only to a waiting pod whose imagePullPolicy is not Always'

function decideByCheck(
  registry: string,
  check: Exclude<TagCheck, { state: 'no-upstream' }>,
  facts: TagFacts,
): TagDecision {
  if (check.state === 'served') {
    const { digest, head } = check
    return facts.held.includes(digest)
      ? { basis: 'unchanged', digest, head, detail: `${registry} confirms ${digest}` }
      : { basis: 'moved', digest, head, detail: `the tag has moved: ${registry} serves ${digest}` }
  }
  // Containerd may wait for a silent registry for ever.
  const usesCluster = facts.entry === undefined ? predictsFailure(check, facts) : 'isSilent' in check
  const problem = problemOf(registry, check)
  return usesCluster ? unchecked(problem) : delegated(problem)
}

/**
 * Whether containerd's failure at the registry may be due to its credentials, given Starling's own request.
 * @param hasTimedOut the failure took as long as a timeout
 */
export function mayDependOnCredentials(check: TagCheck, hasTimedOut: boolean): boolean {
  if (check.hasLogin) return true
  // Containerd sends credentials only after a challenge. If the registry itself has refused Starling without one, credentials make no
  // difference. If the refusal may come from a firewall, containerd may get past it and receive a challenge that Starling has not seen.
  if (check.state === 'refused' || check.state === 'missing') return check.refusedBy === undefined
  return check.state === 'undecided' && !hasTimedOut
}

/** Without a second entry, Starling never learns containerd's result, so its own request stands in for it. */
function predictsFailure(check: FailedTagCheck, { publicBy, isRetry = false }: TagFacts): boolean {
  switch (check.state) {
    case 'down':
      return true
    case 'undecided':
      return publicBy === 'import' && !check.isLate
    case 'missing':
      return publicBy !== undefined || !check.hasCredentials
    case 'refused':
      if (publicBy === undefined || check.isServedLater) return false
      return publicBy === 'import' || !check.hasCredentials || (publicBy === 'served' && isRetry)
  }
}

function problemOf(registry: string, check: FailedTagCheck): string {
  if ('page' in check) return pageProblem(registry)
  if ('problem' in check) return check.problem
  if (check.isBlocked) return `${registry} blocks the image`
  return `${check.mirror ?? registry} ${check.state === 'refused' ? 'refuses anonymous requests' : 'does not have the tag'}`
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
      // The rest is advice on Starling's own settings.
      return `unavailable, not found or not authorized; Starling's own request failed: ${check.problem.replace(/;.*/, '')}`
  }
}
