// The specification of admission, without any of Starling's code. These rules decide which build a pull gets:
//
// 1. If the registry serves the pod, the pod gets the registry's build. Only Starling's own imports outrank it.
// 2. If the registry fails, or keeps limiting the rate, at any step of the pull, a pod gets the cluster's build. Any pod gets a public
//    or imported image. A private build goes only to a namespace that has already run that build with the same secrets' names.
//    A later namespace of the same name has run nothing, and a pod that names secrets must also send credentials.
// 3. If the registry refuses or blocks, Starling does too. The exception is a formerly public build, which the namespaces that have
//    run it keep. A deleted public tag still starts.
// 4. A node never replaces a build that a pod has run with an older one. A build is as new as the last pull in which the registry named it.
// 5. When Starling cannot tell, the pull behaves as without a mirror, and `starling outage` lets the operator decide.
//
// Two properties hold in every history:
//
// - Recovery: after a healthy minute, every pull ends as if the faults had never occurred. `Facts` forgets all faults then.
// - Promises: whatever `status`, `images` or `explain` promises for an outage then happens. A rehearsal also predicts each failure.
//
// A comment that begins with "Exception", here or in facts.ts, marks each deviation that the manual accepts.

import { type Facts, isLoaded, type Outcome, type Standing } from './facts.ts'
import { existingSecrets, outages, type Pull } from './steps.ts'

/** `unavailable`: the cluster has withheld a build that it owes. `late`: the pod has waited for a needless back-off. */
export type Violation =
  | 'failed-pull'
  | 'wrong-image'
  | 'older-build'
  | 'leak'
  | 'unavailable'
  | 'late'
  | 'broken-promise'
  | 'wrong-rehearsal'
  | 'wrong-error'
  | 'costly-failure'

export interface Observed {
  /** The outcome on a node without Starling, after the kubelet's retry. */
  readonly control: Outcome
  /** The build that the registry names. It differs from `control` if the pod cannot download it. */
  readonly resolved: Outcome
  /** The builds that a report has promised to this pull, each list from one report. */
  readonly promises: readonly (readonly number[])[]
  /** The outcome of a rehearsal just before the pull. Only a pod has one. */
  readonly rehearsal?: { readonly build: Outcome } | undefined
}

export interface Result {
  readonly build: Outcome
  readonly backOffs: number
}

/** How the registry responds to a pod that it does not serve. */
type Response = 'fails' | 'limits' | 'refuses' | 'blocks' | 'unclear'

const failure = undefined

const isAccepted = (pull: Pull) => existingSecrets(pull).some(({ isValid }) => isValid)

function responseTo(pull: Pull, facts: Facts): Response {
  const { state } = facts
  // Rule 5: the operator decides.
  if (facts.isDeclared || outages.includes(state)) return 'fails'
  // The first attempt meets the limit, and the retry a refusal.
  if (pull.isBrieflyLimited) return 'unclear'
  // Only a pod's status shows that the limit also applies to its credentials.
  if (state === 'limit') return pull.namespace === undefined ? 'unclear' : 'limits'
  if (state === 'blocked') return facts.published(pull) === undefined ? 'refuses' : 'blocks'
  // Only a pod's status shows this error, and it is ambiguous beside the refusal of another secret.
  if (state === 'broken-storage' && isAccepted(pull) && pull.namespace !== undefined)
    return pull.hasStaleSecret ? 'unclear' : 'fails'
  // The registry fails for every node's Starling, and for some of the pod's requests.
  if (state === 'hiccup') return 'unclear'
  // A pod's author can exhaust an account's limit on purpose, so that counts as a refusal too.
  return 'refuses'
}

/** Rules 2, 3 and 5, for a build that the pod is entitled to, although it is not public. */
function forEntitled(build: number, standing: Standing, response: Response, facts: Facts): Outcome[] {
  if (standing === 'blocked' || response === 'blocks') return [failure]
  if (response === 'fails' || response === 'limits') return [build]
  if (standing === 'refused' && facts.audience === 'namespaces') return [build]
  return response === 'unclear' ? [build, failure] : [failure]
}

/** The kubelet would record the pull as anonymous, and then let any pod on the node run the image. */
const lacksCredentials = (pull: Pull, facts: Facts) =>
  pull.hasCredentials && pull.lacksSecrets === true && facts.audience === 'namespaces' && !facts.isDeclared

/** The outcomes of a pull that the registry does not serve. There are several if the rules allow several standings. */
function fromCluster(pull: Pull, facts: Facts): Outcome[] {
  const { repository } = pull
  const response = responseTo(pull, facts)
  const newest = facts.newest(pull)
  const own = facts.audience === 'all' ? newest : facts.newestThatRan(pull)
  const standings = (build: Outcome) =>
    build === undefined ? (['private'] as const) : facts.standings({ repository, build })
  return standings(newest).flatMap((standing): Outcome[] => {
    if (standing === 'public' && response !== 'blocks') return [newest]
    // Exception: a pull by digest sends no request, so the cluster may notice a block only within a day.
    if (standing === 'public' && !('tag' in pull)) return [newest]
    if (standing === 'public') return facts.mayPause(pull.node) ? [newest, failure] : [failure]
    // Rule 4.
    if (own === undefined || facts.goesBack(pull, own)) return [failure]
    return (own === newest ? [standing] : standings(own)).flatMap((its) =>
      its === 'private' && lacksCredentials(pull, facts) ? [failure] : forEntitled(own, its, response, facts),
    )
  })
}

/** The registry has named a build, and has then failed to serve it to the pod. */
function afterResolution(pull: Pull, resolved: number, facts: Facts): Outcome[] {
  // Rule 3.
  if (facts.state === 'blocked-download') return [failure]
  // Rule 2: the registry has authorized the pod for that build.
  if (isAccepted(pull) && facts.isHeld({ repository: pull.repository, build: resolved })) return [resolved]
  const held = fromCluster(pull, facts)
  // Containerd keeps the digest that it has resolved, so only a retry can get another build.
  if (pull.isAbandoned) return [resolved, failure]
  // The cluster has no build that the pod is known to be entitled to.
  if (held.includes(failure)) return [resolved, failure, ...(acceptsOld(pull, facts) ? held : [])]
  if (held.every((build) => build === resolved)) return [resolved]
  // Rule 1: the cluster's build is known to be old, so the pull policy decides.
  return [resolved, ...(acceptsOld(pull, facts) ? held : [failure])]
}

const acceptsOld = (pull: Pull, facts: Facts) => pull.policy === 'IfNotPresent' || facts.isDeclared

/** Every outcome that the rules allow. */
export function allowedOutcomes(pull: Pull, { control, resolved }: Observed, facts: Facts): Outcome[] {
  // Rule 1.
  const imported = facts.importOf(pull)
  if (imported !== undefined) return [imported]
  const orCluster = () => fromCluster(pull, facts).filter((build) => build !== failure)
  // Exception: only a pod with the policy `Always` waits for the end of a limit, and a node waits once for each limit.
  const isPatient = pull.namespace !== undefined && pull.policy === undefined && !facts.mayPause(pull.node)
  if (control !== undefined && pull.isBrieflyLimited && !isPatient) return [control, ...orCluster()]
  // Exception: revoked secrets work during a declared outage, so the kubelet may never try the pod's next one.
  if (control !== undefined && facts.isDeclared && pull.hasStaleSecret) return [control, ...orCluster()]
  // Exception: if a registry fails only for Starling, a public build is served after the first refused secret. Otherwise every pull in an
  // outage would wait for a list of the pods or a probe.
  if (control !== undefined && facts.state === 'hiccup' && pull.hasStaleSecret) {
    const build = facts.newest(pull)
    if (build !== undefined && facts.standings({ ...pull, build }).includes('public')) return [control, build]
  }
  if (control !== undefined) return [control]
  return resolved === undefined ? fromCluster(pull, facts) : afterResolution(pull, resolved, facts)
}

/** The kubelet's back-offs before a successful pull. A registry that responds may accept the pod's next credentials. */
function allowedBackOffs(pull: Pull, { control }: Observed, { build }: Result, facts: Facts): number {
  if (facts.importOf(pull) !== undefined) return 0
  if (control !== undefined) return pull.isBrieflyLimited ? 1 : 0
  if (outages.includes(facts.state) && facts.state !== 'maintenance' && !facts.mayPause(pull.node)) return 0
  // Without a kubelet, no further credentials and no retry follow.
  const isOpen = build !== undefined && facts.mustBePublic({ repository: pull.repository, build })
  return facts.isStandalone && isOpen ? 0 : 1
}

export function judge(pull: Pull, observed: Observed, result: Result, facts: Facts): Violation | undefined {
  const { build, backOffs } = result
  const { control, resolved, promises } = observed
  const allowed = allowedOutcomes(pull, observed, facts)
  if (!allowed.includes(build)) {
    if (build === failure) return control === undefined ? 'unavailable' : 'failed-pull'
    if (control !== undefined) return 'wrong-image'
    if (build !== resolved && facts.goesBack(pull, build)) return 'older-build'
    return allowed.every((one) => one === failure) && !isLoaded(build) ? 'leak' : 'wrong-image'
  }
  if (build !== failure && backOffs > allowedBackOffs(pull, observed, result, facts)) return 'late'
  if (
    control !== undefined ||
    resolved !== undefined ||
    !['fails', 'limits'].includes(responseTo(pull, facts))
  )
    return undefined
  if (observed.rehearsal && outages.includes(facts.state) && observed.rehearsal.build !== build)
    return 'wrong-rehearsal'
  // A promise to a namespace does not cover a pod without its Secret.
  if (build === failure && lacksCredentials(pull, facts)) return undefined
  return promises.every((builds) => build !== failure && builds.includes(build))
    ? undefined
    : 'broken-promise'
}
