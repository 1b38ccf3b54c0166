import type { ExplainView } from '../../base/core/activity-view.ts'
import { advice } from '../../base/core/advice.ts'
import { isShareable } from '../../base/core/cluster.ts'
import type { ExplainOutcome, StepCode } from '../../base/core/explain-codes.ts'
import type { WhereView } from '../../base/core/ops-view.ts'
import { describeLimit, limitFix, type RateLimit, stopsLookups } from '../../base/core/rate-limit.ts'
import type { Reference } from '../../base/core/reference.ts'
import { someOf } from '../../base/core/some-of.ts'
import type { ServingObstacle } from '../../mirror/wiring/servable-build.ts'
import type { Step } from './explain-step.ts'

/** The facts about a pull that the mirror leaves to the registry, because the image counts as private. */
export interface Authorization {
  /**
   * The registry's response to an anonymous request. `diverted`: Starling cannot follow it. `not-requested`: the image is an
   * import that is not shared. `namespaces`: the registry is down, and the namespaces that have run the image get it. `blocked`: they would,
   * but for another pod. `waiting`: a pod that has run the image waits for it, and the registry is not known to be down.
   * `any-pod`: it is down, and `public.duringOutage` is true. `policy`: it blocks the image. `unserved`: it has authorized
   * the last pull, but has not served the manifest.
   */
  readonly response:
    | 'served'
    | 'refused'
    | 'missing'
    | 'down'
    | 'namespaces'
    | 'any-pod'
    | 'blocked'
    | 'no-credentials'
    | 'policy'
    | 'unserved'
    | 'waiting'
    | 'diverted'
    | 'not-requested'
    | 'unknown'
  /** The refusing host, if it is not the registry itself. */
  readonly mirror?: string | undefined
  /** Whether a live node has the image. */
  readonly isHeld: boolean
  /** The safest way to a successful pull. */
  readonly fix?: string | undefined
  readonly hasEmbeddedMirror?: boolean | undefined
  /** The registry refuses an image that was public, which admits the same clients as an outage. */
  readonly wasPublic?: boolean
  /** The registry limits the requests that would authorize the pull. */
  readonly isLimited?: boolean
}

export interface PullFacts {
  /** Undefined if the query is a bare digest. */
  readonly reference: Reference | undefined
  readonly found: Pick<WhereView, 'code' | 'verdict'> & { readonly query?: string }
  readonly steps: readonly Step[]
  readonly content: ExplainView['content']
  readonly obstacle?: ServingObstacle | undefined
  readonly asksMirror: boolean
  readonly authorization?: Authorization | undefined
  /** Set if the `fallback` step has found it. */
  readonly limit?: RateLimit | undefined
}

export interface Conclusion {
  readonly outcome: ExplainOutcome
  /** One short sentence. The steps have the details. */
  readonly verdict: string
  readonly fix?: string | undefined
}

/** The predicted outcome if the registry is available. `needs` explains why the pull would fail without the registry. */
interface OutcomePlan extends Conclusion {
  readonly needs?: string
  /** How such a pull can succeed without the registry. */
  readonly alternative?: string
}

const resolvedByPeers: readonly (StepCode | undefined)[] = [
  'agreed',
  'majority',
  'incomplete',
  'current',
  'unchecked',
]

const absences: Readonly<Partial<Record<WhereView['code'], string>>> = {
  nobody: 'no live node has the image',
  disputed: 'nodes disagree on the tag',
  'not-sharing': 'this node shares nothing',
  'unknown-yet': "this node has not loaded its peers' catalog yet",
}

/** Combines the steps in the order in which a pull meets them: containerd's hosts, authorization, the tag and the content. */
export function conclude(facts: PullFacts): Conclusion {
  const { isHeld, response, hasEmbeddedMirror, fix } = facts.authorization ?? {}
  if (isHeld && hasEmbeddedMirror && response !== 'served' && facts.asksMirror)
    return {
      outcome: 'bypassed',
      verdict: 'Starling treats the image as private, but the embedded mirror serves it to any pod',
      fix: `run ${advice.command('check')}, and then turn off embedded-registry in K3s or RKE2`,
    }
  const plan = planOf(facts)
  if (facts.limit !== undefined) return underLimit(plan, facts.limit, facts)
  const { needs, alternative, ...conclusion } = plan
  const fallback = stepOf(facts, 'fallback')
  if (needs === undefined || fallback === undefined || fallback.code === 'available') return conclusion
  const [obstacle, repair] =
    fallback.code === 'no-fallback'
      ? ['containerd has no endpoint for its registry', 'configure an endpoint for the registry']
      : ['its registry is unreachable', 'restore the registry']
  return {
    outcome: 'fails',
    verdict: `a pull here fails: ${needs}, and ${obstacle}`,
    fix: alternative === undefined ? (fix ?? repair) : `${repair}, or ${alternative}`,
  }
}

/** A limit on downloads affects only the parts that no node holds. Starling knows it only for requests without credentials. */
function underLimit(
  { needs, alternative, ...conclusion }: OutcomePlan,
  limit: RateLimit,
  facts: PullFacts,
): Conclusion {
  const isDownload = ['registry', 'partly-registry', 'bypassed'].includes(conclusion.outcome)
  if (needs === undefined || conclusion.outcome === 'fails' || (limit.isDownloadsOnly && !isDownload))
    return conclusion
  const cause = `${needs}, and ${facts.reference?.registry ?? 'its registry'} has ${describeLimit(limit)}`
  return {
    outcome: limit.isDownloadsOnly ? conclusion.outcome : 'fails',
    verdict: `a pull here fails unless its credentials have a quota of their own: ${cause}`,
    fix: alternative === undefined ? limitFix : `${limitFix}, or ${alternative}`,
  }
}

function planOf(facts: PullFacts): OutcomePlan {
  const [rule, tag] = [stepOf(facts, 'rule'), stepOf(facts, 'tag')]
  const registry = facts.reference?.registry
  if (registry !== undefined && !isShareable(registry))
    return {
      outcome: facts.asksMirror ? 'registry' : 'bypassed',
      verdict: `${registry} is a loopback address, whose images are never shared`,
      fix: 'name the registry by a host name that is the same on every node',
      needs: 'images of a loopback address are never shared',
    }
  if (rule?.code === 'not-mirrored') {
    const [needs, fix] = [`${registry} is not mirrored`, advice.mirror(registry ?? '*')]
    const plan = { outcome: facts.asksMirror ? 'registry' : 'bypassed', verdict: needs, fix, needs } as const
    if (registry !== 'docker.io' || facts.found.query?.includes('docker.io/') !== false) return plan
    const verdict = `a name without a registry means docker.io, which is not mirrored`
    return { ...plan, verdict, fix: `begin the name with its registry, or for Docker Hub, ${fix}` }
  }
  if (!facts.asksMirror) {
    const needs = 'containerd does not use this mirror'
    const isPathWrong = stepOf(facts, 'hosts')?.code === 'config-path'
    const fix = isPathWrong ? `run ${advice.command('check')}, and apply its fix` : advice.configure()
    return { outcome: 'bypassed', verdict: needs, fix, needs, alternative: fix }
  }
  const plan = contentPlan(facts)
  if (facts.authorization !== undefined) return authorizedPlan(facts, facts.authorization, plan)
  if (tag?.code === 'not-served')
    return {
      outcome: 'fails',
      verdict: `${registry} names a build that it does not serve, so a pull here fails unless its pod accepts an old build`,
      fix: `check the rate limit and the storage of ${registry}, or name the old build by its digest`,
    }
  if (tag?.code === 'moved') return { ...plan, verdict: `the tag has a new build, and ${plan.verdict}` }
  if (tag?.code === 'unchecked' && plan.outcome === 'cluster') {
    const isLimited = stopsLookups(facts.limit)
    const delay = isLimited ? '; under its rate limit, a pod with pull secrets may wait for one back-off' : ''
    return { ...plan, verdict: `${plan.verdict}, but the registry has not confirmed the tag${delay}` }
  }
  if (tag === undefined || resolvedByPeers.includes(tag.code) || plan.outcome !== 'cluster') return plan
  return {
    outcome: 'tag-from-registry',
    verdict: 'the registry resolves the tag, and the cluster serves the layers unless the tag has moved',
    needs: 'peers do not resolve the tag',
    alternative: 'pull the image by digest',
  }
}

/** @param plan the outcome after the registry has authorized the pull */
function authorizedPlan(
  { reference }: PullFacts,
  { response, isHeld, fix, mirror, wasPublic, isLimited }: Authorization,
  plan: OutcomePlan,
): OutcomePlan {
  const registry = reference?.registry
  const result = (outcome: ExplainOutcome, verdict: string): OutcomePlan => ({
    ...(isHeld ? { needs: 'the image counts as private' } : plan),
    outcome,
    verdict,
    fix,
  })
  const authorized = plan.outcome === 'cluster' ? 'tag-from-registry' : plan.outcome
  const failure = `${registry} ${isLimited ? 'has a rate limit' : 'is down'}`
  const cause = wasPublic ? `${registry} now requires credentials` : failure
  switch (response) {
    case 'policy':
      return { outcome: 'fails', verdict: `a pull here fails: ${registry} blocks the image`, fix }
    case 'unserved':
      return {
        outcome: 'fails',
        verdict: `a pull here fails: ${registry} resolves the name, but does not serve the manifest`,
        fix,
      }
    case 'not-requested':
      return result('credentials-required', 'this import is not shared, because public.imports is false')
    case 'namespaces': {
      const verdict =
        isLimited && !wasPublic
          ? `${cause}; a pod whose secrets are limited too gets this private image only in a namespace that has run it, after one back-off`
          : `${cause}, so only the namespaces that have run this private image can pull it${wasPublic ? ' without them' : ''}`
      return plan.outcome === 'cluster'
        ? { outcome: 'credentials-required', verdict, ...(fix && { fix }) }
        : plan
    }
    case 'any-pod':
      return plan.outcome === 'cluster'
        ? { outcome: 'cluster', verdict: `${cause}, so ${plan.verdict} without its authorization` }
        : plan
    case 'blocked':
      return {
        outcome: 'fails',
        verdict: `${cause}, and another pod blocks this private image here`,
        fix,
      }
    case 'no-credentials':
      return {
        outcome: 'fails',
        verdict: `${cause}, and the last pull of this private image here had no credentials`,
        fix,
      }
    case 'waiting':
      return result(
        'credentials-required',
        `a pod waits for this private image, which ${registry} must authorize`,
      )
    case 'missing':
      return result(
        'fails',
        `a pull here fails: ${registry} lacks the image (404), unless it hides private images`,
      )
    case 'refused':
      return result(
        'credentials-required',
        `${mirror ?? registry} ${isHeld ? '' : 'lacks the image, or '}requires credentials from the pod's imagePullSecrets`,
      )
    case 'diverted':
      return result(
        authorized,
        `the image counts as private, because ${registry} leads to a forbidden destination`,
      )
    default:
      return isHeld ? result(authorized, `once ${registry} has authorized it, ${plan.verdict}`) : plan
  }
}

function contentPlan(facts: PullFacts): OutcomePlan {
  const { reference, found, content, obstacle } = facts
  const alternative = 'import an archive of the image, which makes it public to every pod'
  const fromRegistry = (needs: string): OutcomePlan => ({
    outcome: 'registry',
    verdict: `a pull here comes from the registry, because ${needs}`,
    needs,
    alternative: found.code === 'disputed' ? 'pull the image by digest' : alternative,
  })
  const isHeld = found.code === 'here' || found.code === 'peers'
  if (content.length === 0 && isHeld) {
    // A bare digest may be a layer, which has no parts.
    if (reference === undefined) return { outcome: 'cluster', verdict: found.verdict }
    return fromRegistry('no node serves the image under this name')
  }
  if (obstacle?.code === 'rejected' && content.length > 0)
    return {
      outcome: 'fails',
      verdict: "a pull of this build fails here, because its index has no image for this node's platform",
      fix: 'push a build for this platform, or run the pod on another node',
    }
  const remote = content.filter(({ here }) => !here)
  const lacking = remote.filter(({ holdersCount }) => holdersCount === 0).length
  if (lacking === content.length) return fromRegistry(absenceOf(facts))
  if (lacking > 0) {
    const verdict = `${lacking} of ${content.length} parts come from the registry, because no usable node holds them`
    return { outcome: 'partly-registry', verdict, needs: 'the cluster lacks parts of the image', alternative }
  }
  // A bare digest has no repository under which a node could serve it.
  const isRefused = obstacle?.code === 'needs-registry' ? remote.length > 0 : reference !== undefined
  if (obstacle !== undefined && isRefused) return fromRegistry(obstacle.text)
  if (stepOf(facts, 'order')?.code === 'holders-avoided' && stepOf(facts, 'fallback')?.code === 'available')
    return fromRegistry('the nodes that have the image are slow or unresponsive')
  const names = [...new Set(remote.flatMap(({ holders }) => holders))]
  const source = remote.length === 0 ? 'this node' : someOf(names, 3)
  return { outcome: 'cluster', verdict: `a pull here comes from ${source}` }
}

/** Why the cluster can serve no part of the image. */
function absenceOf(facts: PullFacts): string {
  if (stepOf(facts, 'rule')?.code === 'excluded') return 'excludeReferences matches the image'
  if (stepOf(facts, 'tag')?.code === 'other-platform') return 'no node has the image for this platform'
  return absences[facts.found.code] ?? 'no usable node has the image'
}

function stepOf({ steps }: PullFacts, name: Step['step']): Step | undefined {
  return steps.find(({ step }) => step === name)
}
