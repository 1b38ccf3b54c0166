// The vocabulary of `admit`: a pull, the facts that it may need, and its decisions.

import type { Digest } from '../../base/core/digest.ts'
import type { ManifestHead, MirrorEntry } from '../../base/core/lookup.ts'
import type { AccessSettings } from '../../base/core/settings.ts'
import type { TagCheck } from '../../base/core/tag-check.ts'
import type { ImageAccess, ImageFacts } from '../access/rules/image-access.ts'

/** A pull of a tag that any pod may pull, under `resolveTags: current`. */
export interface OpenPull {
  readonly isOpen: true
  /** Undefined if hosts.toml has no second entry, so that a miss is final. */
  readonly entry: MirrorEntry | undefined
  /** The builds that the cluster holds under the tag. */
  readonly held: readonly Digest[]
  /** `private` does not cover the repository, so `imageAccess` has not examined the build. */
  readonly isUnrestricted: boolean
  /** False for a prediction, which has no earlier attempts. */
  readonly isPull: boolean
  /** Without a kubelet, as with Docker, a pull has one set of credentials and no retry. */
  readonly mayRetry: boolean
}

/** Why any pod may pull a build: it was imported, `public.repositories` lists it, or the registry has served it anonymously. */
export type PublicBasis = 'import' | 'setting' | 'served'

/** The outcome of the node's last pull of the tag. */
export interface LastPull {
  /** It could not download the registry's build, and Starling cannot either. */
  readonly hasDownloadFailed?: boolean
  /** The pulling pod is known to have a policy other than `Always`, or an outage is declared. */
  readonly acceptsOldBuild?: boolean
  /** It was left to the registry, and has stored no image. */
  readonly isRetry?: boolean
}

export interface OpenFacts {
  /** Whether one of Starling's imports defines the tag for the pull's platform. */
  isImport(): boolean
  /** The basis on which the cluster's build is public, if it has one. */
  publicBy(): PublicBasis | undefined
  lastPull(): LastPull
  /** The result of Starling's own request for the tag. */
  check(): TagCheck
  /** The check of this attempt's first entry, even if that was late. A check that has found a rate limit is repeated. */
  firstCheck(): TagCheck
  /** Like `check`, but containerd probes a host whose certificate Starling rejects. Undefined if that has no result in time. */
  recheck(): TagCheck | undefined
  /** Whether containerd has received the page that the check has found. It then never reaches the second entry. */
  hasPage(check: TagCheck): boolean
  /** Whether containerd's last failure took as long as a timeout, which no refusal does. */
  hasTimedOut(): boolean
  /** See `PullAttempts.hasTriedAll`. */
  hasTriedAll(endsAtPage: boolean): boolean
  /** Whether the registry blocks the tag, or the check shows that the cluster's build is no longer public. */
  isWithdrawn(check: TagCheck): boolean
}

/**
 * - `unchanged`: the registry serves a build that the cluster holds under the tag.
 * - `moved`: it serves another one.
 * - `registry`: containerd must request it.
 * - `import`: an import defines the tag.
 * - `unchecked`: the registry cannot serve the tag, so the cluster does.
 * - `cluster`: no registry was requested, because there is none or no node has the tag.
 */
export type TagDecision = {
  readonly check?: TagCheck | undefined
  /** The registry has named a build that it does not serve, so any other build is known to be old. */
  readonly isReplaced?: true
} & (
  | {
      readonly basis: 'unchanged' | 'moved'
      readonly digest: Digest
      readonly head: ManifestHead | undefined
    }
  | { readonly basis: 'registry' | 'import' | 'unchecked' | 'cluster'; readonly reason: TagReason }
)

/** `reasons.ts` has the text of each. */
export type TagReason =
  | 'unknown-tag'
  | 'import'
  | 'no-upstream'
  | 'failed'
  | 'page'
  | 'unserved'
  | 'check'
  | 'untried'
  | 'withdrawn'

/** A pull of a tag or a digest that the registry must authorize. */
export interface ClosedPull {
  readonly isOpen: false
  /** Undefined if hosts.toml lists the mirror only once. */
  readonly entry: MirrorEntry | undefined
  /** The value of `public.duringOutage`. */
  readonly audience: AccessSettings['outageAudience']
  /** Whether Starling may list this node's pods. */
  readonly listsPods: boolean
  /** Containerd has no host for the registry outside the cluster. */
  readonly hasNoEndpoint: boolean
  /** An operator has declared the registry down. */
  readonly isDeclared: boolean
  /** Only a pull of a tag has further credentials to try, which may get a newer build. */
  readonly awaitsCredentials: boolean
}

/** A build in the pulled repository. */
export interface RepositoryBuild {
  readonly digest: Digest
  /** When the tag last named it, or 0. */
  readonly taggedMs: number
  /** Whether the registry must authorize its pulls. */
  readonly isPrivate: boolean
  /** It was public until the registry refused or blocked it. */
  readonly isWithdrawn: boolean
}

/** The pods that wait for the image on this node. A pod is named as `NAMESPACE/NAME`. */
export interface Clients {
  readonly waiting: readonly string[]
  readonly namespaces: string[]
  /** No pod waits, and `waiting` has the running pods whose kubelet repeats the pull. */
  readonly isRefresh: boolean
  /** One of them has more than one pull secret. */
  readonly haveSeveralSecrets: boolean
  /** The pull has already failed for each of them. */
  readonly haveAllFailed: boolean
  /** One of their pull secrets, as `NAMESPACE/NAME`. Undefined if a pod names none, and so may pull without credentials. */
  readonly secret?: string | undefined
}

/** A namespace with one set of pull secrets, which has a pod on this node that names the image. */
export interface User {
  readonly pod: string
  /** One of its pods that waits. */
  readonly waiter: string | undefined
  /** The builds of the repository that it has run. */
  readonly ran: readonly RepositoryBuild[]
  /** Those that the pulled name has named. Empty unless it waits. */
  readonly wanted: readonly RepositoryBuild[]
  /** The newest of those that a pull on this node can complete. */
  readonly newest: RepositoryBuild | undefined
  /** Its namespace could not be read, so none of its records counts. */
  readonly isUnread?: boolean
}

/** This node's present knowledge of a build and its registry. */
export interface BuildStanding extends Pick<ImageFacts, 'withdrawal' | 'hosts'> {
  readonly access: ImageAccess
}

export interface ClosedFacts {
  /** A build that the cluster holds under the name. With the audience `namespaces`, a namespace must have run it. */
  anyBuild(): Digest | undefined
  /** The build that the cluster would serve if the image were public. */
  clusterBuild(): Digest | undefined
  /** The builds that this node has under the tag, and that any pod has run. */
  ownBuilds(): readonly RepositoryBuild[]
  standing(digest: Digest): BuildStanding
  clients(): Clients
  /** @param isVerified skips the records that are older than their namespace, which costs a request for each namespace */
  users(isVerified: boolean): readonly User[]
  /** Whether containerd itself has credentials for the registry, which it does not send to the mirror. */
  hasNodeCredentials(): boolean
  /** Whether this attempt has credentials from the kubelet, valid or not. */
  hasCredentials(): boolean
  /** See `SilentRegistries.find`. */
  silence(digest: Digest): 'silent' | 'page' | undefined
  /** See `podsWithoutServerError`. */
  podsWithoutServerError(digest: Digest): readonly string[] | undefined
  /** See `SilentRegistries.isDown`. */
  isDown(digest: Digest): boolean
  hasNeverResponded(): boolean
  /** Whether containerd fails at every host without any credentials. Undefined if it cannot be probed. */
  failsForContainerd(): boolean | undefined
  /** Whether the same probe promptly gets a response. */
  respondsToContainerd(): boolean
  /** See `PullAttempts.hasTriedAll`. */
  hasTriedAll(endsAtPage: boolean): boolean
  /** See `LimitedPulls.areLimited`. */
  areLimited(): boolean
}

/** How Starling knows that a registry is down, or that it need not be. `reasons.ts` has the text of each. */
export type OutageProof =
  'confirmed' | 'reported' | 'limited' | 'page' | 'declared' | 'no-endpoint' | 'refused'

/**
 * - `served`: the pull gets `digest`. If any pod may, `namespaces` is empty.
 * - `unproven`: it would, if the registry were known to be down.
 * - `untried`: it will, once the kubelet has tried all of the pod's credentials.
 * - `unread-namespace`: the records would allow it, but Starling cannot check their age against a pod's namespace.
 * - `no-record`: `pod` names the image, but has no record for a private build of its repository.
 * - `other-build`: `pod` waits too, but no node serves its own build, which is older.
 * - `older-build`: `pod` waits, but this node has a newer build of the tag than its namespace has run.
 * - `no-credentials`: the waiting pods name pull secrets, such as `secret`, but the attempt has no credentials.
 * - `not-failing`: the registry fails for a pod, but may have refused the secret of `pod`.
 * - `no-pod`: no pod waits for a build that it has run, and that a node can serve. `lacks` is set if a pod does wait.
 */
export type OutageDecision =
  | {
      readonly state: 'served'
      readonly digest: Digest
      readonly proof: OutageProof
      readonly namespaces: string[]
    }
  | { readonly state: 'no-record' | 'other-build' | 'older-build' | 'not-failing'; readonly pod: string }
  | { readonly state: 'no-credentials'; readonly secret: string }
  | { readonly state: 'unproven' | 'untried' | 'unread-namespace' }
  | { readonly state: 'no-pod'; readonly lacks?: 'record' | 'build'; readonly isAirGapped?: true }
