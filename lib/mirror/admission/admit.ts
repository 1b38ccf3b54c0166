// Decides which build a pull gets. Pulls, the boot entry, `explain`, `images` and `status` all call `admit`. The rules are:
//
// 1. If the registry serves the pod, the pod gets the registry's build. Only Starling's own imports outrank it.
// 2. If the registry fails, or keeps limiting the rate, at any step of the pull, a pod gets the cluster's build. Any pod gets a public
//    or imported image. A private build goes only to a user that has run it: one namespace, with the names of one set of pull secrets.
//    A later namespace of the same name is another user, and a pod that names pull secrets must also send credentials.
// 3. If the registry refuses or blocks, Starling does too. The exception is a formerly public build, which the namespaces that have
//    run it keep. A deleted public tag still starts.
// 4. A node never replaces a build that a pod has run with an older one. A build is as new as the last pull in which the registry named it.
// 5. When Starling cannot tell, the pull behaves as without a mirror, and `starling outage` lets the operator decide.
//
// `imageAccess` has already decided whether the image is open to any pod. For an open tag, tags/rules/builds.ts applies rule 4.
// tags/private-manifests.ts applies rule 2 to the downloads of a pull that the registry has authorized.

import type { Digest } from '../../base/core/digest.ts'
import type { TagCheck } from '../../base/core/tag-check.ts'
import type {
  Clients,
  ClosedFacts,
  ClosedPull,
  LastPull,
  OpenFacts,
  OpenPull,
  OutageDecision,
  OutageProof,
  PublicBasis,
  RepositoryBuild,
  TagDecision,
  TagReason,
  User,
} from './facts.ts'
import { type Asking, asker } from './questions.ts'

type Open<Result> = Asking<OpenFacts, Result>
type Closed<Result> = Asking<ClosedFacts, Result>
const [askOpen, askClosed] = [asker<OpenFacts>(), asker<ClosedFacts>()]

/** Yields the name of each fact that it still needs, and returns the decision. Run it with `gather` or `assume`. */
export function admit(pull: OpenPull): Open<TagDecision>
export function admit(pull: ClosedPull): Closed<OutageDecision>
export function admit(pull: OpenPull | ClosedPull) {
  return pull.isOpen ? admitOpen(pull) : admitClosed(pull)
}

const byCluster = (reason: TagReason, check: TagCheck | undefined): TagDecision => ({
  basis: 'unchecked',
  reason,
  check,
})
const byRegistry = (reason: TagReason, check: TagCheck | undefined): TagDecision => ({
  basis: 'registry',
  reason,
  check,
})

function* admitOpen(pull: OpenPull): Open<TagDecision> {
  if (pull.held.length === 0) return { basis: 'cluster', reason: 'unknown-tag' }
  // Rule 1.
  if (yield* askOpen('isImport')) return { basis: 'import', reason: 'import' }
  const decision = yield* afterRegistry(pull)
  if (decision.basis !== 'unchecked') return decision
  // Rule 1 again: the registry may still serve the pod's next credentials.
  const followsAttempt = pull.isPull && pull.entry !== undefined
  const check = decision.check ?? (yield* askOpen(followsAttempt ? 'firstCheck' : 'check'))
  if (followsAttempt && pull.mayRetry && (yield* hasUntriedCredentials(pull, check)))
    return byRegistry('untried', check)
  // Rule 3.
  return (yield* askOpen('isWithdrawn', check)) ? byRegistry('withdrawn', check) : { ...decision, check }
}

/** Rule 2 for an open tag: the decision is `unchecked` if the registry has had its turn, and has failed. */
function* afterRegistry(pull: OpenPull): Open<TagDecision> {
  const { entry, isUnrestricted } = pull
  // Even without `private`, a registry that may require credentials decides on a build that was never public.
  function* mayReplace(check?: TagCheck): Open<boolean> {
    if (!isUnrestricted || (check !== undefined && check.state !== 'refused' && !('isDiverted' in check)))
      return true
    return (yield* askOpen('publicBy')) !== undefined
  }
  if (entry === 'second' && (yield* mayReplace())) return byCluster('failed', undefined)
  const last = entry === 'second' ? {} : yield* askOpen('lastPull')
  const check = yield* askOpen('check')
  const hasPage = yield* askOpen('hasPage', check)
  if (entry === 'second' && (yield* mayReplace(check))) return byCluster('failed', check)
  if (check.state === 'no-upstream') return { basis: 'cluster', reason: 'no-upstream', check }
  if (hasPage && (yield* mayReplace(check))) return byCluster('page', check)
  if (!last.hasDownloadFailed || !(yield* mayReplace(check))) return yield* byCheck(pull, check, last)
  // The download was that of a page, which names no build.
  if ('page' in check) return byCluster('unserved', check)
  if (last.acceptsOldBuild) return { isReplaced: true, ...byCluster('unserved', check) }
  const decision = yield* byCheck(pull, check, last)
  return decision.basis === 'unchecked' ? decision : { isReplaced: true, ...decision }
}

type UpstreamCheck = Exclude<TagCheck, { state: 'no-upstream' }>

function* byCheck({ entry, held }: OpenPull, check: UpstreamCheck, last: LastPull): Open<TagDecision> {
  if (check.state === 'served') {
    const { digest, head } = check
    return { basis: held.includes(digest) ? 'unchanged' : 'moved', digest, head, check }
  }
  // Containerd may wait for a silent registry for ever.
  const hasFailed =
    entry === undefined ? predictsFailure(check, yield* askOpen('publicBy'), last) : 'isSilent' in check
  return (hasFailed ? byCluster : byRegistry)('check', check)
}

/** Without a second entry, Starling never learns containerd's result, so its own request stands in for it. */
function predictsFailure(
  check: Exclude<UpstreamCheck, { state: 'served' }>,
  publicBy: PublicBasis | undefined,
  { isRetry = false }: LastPull,
): boolean {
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

/** Whether the registry may have refused only this attempt's credentials, and the kubelet may have others to try. */
function* hasUntriedCredentials({ entry }: OpenPull, check: TagCheck): Open<boolean> {
  if (entry === 'first' && !check.hasLogin) return false
  // If Starling rejects the registry's certificate, it may have expired, which is an outage. But containerd may also trust a CA that
  // Starling lacks. The second check tells these cases apart.
  const known = (check.state === 'undecided' && !check.isLate && (yield* askOpen('recheck'))) || check
  // Even without a login, a rate limit may end before the kubelet's retry.
  if (known.limit === undefined && !mayDependOnCredentials(known, yield* askOpen('hasTimedOut'))) return false
  return !(yield* askOpen('hasTriedAll', 'page' in known))
}

/** Whether containerd's failure at the registry may be due to its credentials, given Starling's own request. */
function mayDependOnCredentials(check: TagCheck, hasTimedOut: boolean): boolean {
  if (check.hasLogin) return true
  // Containerd sends credentials only after a challenge. If the registry itself has refused Starling without one, credentials make no
  // difference. If the refusal may come from a firewall, containerd may get past it and receive a challenge that Starling has not seen.
  if (check.state === 'refused' || check.state === 'missing') return check.refusedBy === undefined
  return check.state === 'undecided' && !hasTimedOut
}

const [noPod, unproven] = [{ state: 'no-pod' }, { state: 'unproven' }] as const

function* admitClosed(pull: ClosedPull): Closed<OutageDecision> {
  const { entry, audience, listsPods } = pull
  const isForAnyPod = audience === 'all'
  // Rule 5: without the second entry, Starling cannot see containerd fail.
  if (entry === undefined && !pull.hasNoEndpoint) return noPod
  const any =
    isForAnyPod || (audience === 'namespaces' && listsPods) ? yield* askClosed('anyBuild') : undefined
  if (any === undefined) return noPod
  // Rule 1.
  const early = yield* earlyProof(pull, any)
  if (early === undefined && entry === 'first') return unproven
  // Rules 2 and 4 select the build.
  const digest = isForAnyPod
    ? ((yield* askClosed('clusterBuild')) ?? noPod)
    : yield* buildOfUsers(pull, false)
  if (typeof digest !== 'string') return digest
  // Rules 2 and 3 need a proof that the registry has not refused the pod.
  const clients = isForAnyPod && early ? undefined : yield* askClosed('clients')
  const isWaiting = clients !== undefined && clients.waiting.length > 0
  const lacking = early || !isWaiting ? undefined : yield* askClosed('podsWithoutServerError', digest)
  const proof = early ?? (lacking?.length === 0 ? 'reported' : yield* lateProof(pull, digest, isWaiting))
  if (proof === 'untried') return { state: proof }
  if (proof !== undefined) {
    // The users are identified only now, so that no pull which the registry may serve waits for that.
    const verified = isForAnyPod ? digest : yield* buildOfUsers(pull, true)
    if (typeof verified !== 'string') return verified
    if (yield* mayServe(pull, verified, proof)) {
      const secret = isForAnyPod ? undefined : yield* missingSecret(pull, verified)
      if (secret !== undefined) return { state: 'no-credentials', secret }
      const namespaces = isForAnyPod ? [] : (clients?.namespaces ?? [])
      return { state: 'served', digest: verified, proof, namespaces }
    }
  }
  if (lacking?.[0] !== undefined) return { state: 'not-failing', pod: lacking[0] }
  return isWaiting ? unproven : noPod
}

/** The proofs that need no failure of this attempt. The registry gets the first attempt of every pull, so a working one decides despite a declaration. */
function* earlyProof({ entry, isDeclared }: ClosedPull, digest: Digest): Closed<OutageProof | undefined> {
  if (isDeclared && (entry !== 'first' || (yield* askClosed('clients')).haveAllFailed)) return 'declared'
  if (entry === undefined) return 'no-endpoint'
  const found = entry === 'first' ? yield* askClosed('silence', digest) : undefined
  return found === 'silent' ? 'confirmed' : found
}

/** The proofs that explain containerd's failure, which no pod's status has explained. */
function* lateProof(
  pull: ClosedPull,
  digest: Digest,
  isWaiting: boolean,
): Closed<OutageProof | 'untried' | undefined> {
  if (yield* askClosed('isDown', digest)) {
    // If a registry has never responded to Starling, only containerd may have a route to it, and may just have been refused. A probe
    // tells that from an air gap.
    if (!(yield* askClosed('hasNeverResponded')) || (yield* askClosed('failsForContainerd')))
      return isWaiting && (yield* mayAcceptNextSecret(pull)) ? 'untried' : 'confirmed'
  }
  if (!isWaiting) return undefined
  // Each failure must count, also before the limit is known.
  const hasTriedAll = !pull.awaitsCredentials || (yield* askClosed('hasTriedAll', false))
  // The namespaces that have run a public image needed no credentials for it, so a refusal of theirs ends nothing.
  const wasPublic =
    pull.audience === 'namespaces' && (yield* askClosed('standing', digest)).withdrawal === 'refused'
  if (!wasPublic && !(yield* askClosed('areLimited'))) return undefined
  if (!hasTriedAll) return 'untried'
  return wasPublic ? 'refused' : 'limited'
}

/** Rule 1: a registry that fails only for Starling may have refused one secret, and serve a newer build to the pod's next one. */
function* mayAcceptNextSecret({ awaitsCredentials }: ClosedPull): Closed<boolean> {
  if (!awaitsCredentials || !(yield* askClosed('clients')).haveSeveralSecrets) return false
  return (yield* askClosed('respondsToContainerd')) && !(yield* askClosed('hasTriedAll', false))
}

function* mayServe({ audience, listsPods }: ClosedPull, digest: Digest, proof: OutageProof): Closed<boolean> {
  const { access, hosts, withdrawal } = yield* askClosed('standing', digest)
  if (access.isOpen) return true
  if (proof === 'refused' && withdrawal !== 'refused') return false
  if (access.reason === 'blocked' || (audience === 'all' && access.reason === 'import-not-shared'))
    return false
  if (proof !== 'confirmed') return true
  // Outside a pod, a client may still reach a registry that has never responded, as `ctr --plain-http` does after the second entry.
  return hosts === undefined && (listsPods || !(yield* askClosed('hasNeverResponded')))
}

/**
 * If a pod's Secrets do not exist, the kubelet pulls without credentials. It would record a success as anonymous, and from Kubernetes 1.35
 * then let any pod on the node run the image. Returns a secret that the pods name, if this attempt is such a pull.
 */
function* missingSecret({ isDeclared }: ClosedPull, digest: Digest): Closed<string | undefined> {
  const [{ secret }, { access, withdrawal }] = [
    yield* askClosed('clients'),
    yield* askClosed('standing', digest),
  ]
  // The users of a build that is or was public have needed no credentials for it.
  if (secret === undefined || isDeclared || access.isOpen || withdrawal !== undefined) return undefined
  return (yield* askClosed('hasNodeCredentials')) || (yield* askClosed('hasCredentials')) ? undefined : secret
}

const areOlder = (builds: readonly RepositoryBuild[], than: RepositoryBuild) =>
  builds.length > 0 && builds.every(({ taggedMs }) => taggedMs < than.taggedMs)

/**
 * Each user wants the newest build that it has run. A request names no pod, so users that wait together get the oldest of those
 * builds: a namespace that has lost its access then sees nothing that the tag has named since.
 */
function* buildOfUsers({ hasNoEndpoint }: ClosedPull, isVerified: boolean): Closed<Digest | OutageDecision> {
  const [clients, users] = [yield* askClosed('clients'), yield* askClosed('users', isVerified)]
  if (users.some(({ isUnread }) => isUnread)) return { state: 'unread-namespace' }
  const [build] = users.flatMap(({ newest }) => newest ?? []).sort((a, b) => a.taggedMs - b.taggedMs)
  if (build !== undefined)
    return obstacleTo(build, clients, users, yield* askClosed('ownBuilds')) ?? build.digest
  if (clients.waiting.length === 0) return noPod
  const lacks = users.some(({ wanted }) => wanted.length > 0) ? 'build' : 'record'
  const isAirGapped = hasNoEndpoint || (yield* askClosed('hasNeverResponded'))
  return { state: 'no-pod', lacks, ...(isAirGapped && { isAirGapped }) }
}

function obstacleTo(
  build: RepositoryBuild,
  clients: Clients,
  users: readonly User[],
  ownBuilds: readonly RepositoryBuild[],
): OutageDecision | undefined {
  const hasRun = ({ ran }: User) => ran.some(({ digest }) => digest === build.digest)
  // No container depends on a refresh, so it justifies no build that a namespace has not run.
  if (clients.isRefresh && !users.every(hasRun)) return noPod
  // A build that is public, or was until its withdrawal, shows no credentials for the repository.
  const hasAccess = ({ ran }: User) => ran.some(({ isPrivate, isWithdrawn }) => isPrivate && !isWithdrawn)
  const unknown = users.find((user) => !hasRun(user) && !hasAccess(user))
  if (unknown !== undefined) return { state: 'no-record', pod: unknown.pod }
  const behind = (newer: RepositoryBuild) => users.find(({ wanted }) => areOlder(wanted, newer))?.waiter
  const exceeded = build.isPrivate ? behind(build) : undefined
  if (exceeded !== undefined) return { state: 'other-build', pod: exceeded }
  // Rule 4: the pull would move the node's tag back, for every pod that restarts here.
  const own = ownBuilds.find(({ taggedMs }) => build.taggedMs < taggedMs)
  const pod = own && (behind(own) ?? clients.waiting[0])
  return pod === undefined ? undefined : { state: 'older-build', pod }
}
