import { rightsOf } from '../../base/core/client.ts'
import type { CatalogService, TagName } from '../../base/core/cluster.ts'
import type { Digest } from '../../base/core/digest.ts'
import {
  type LookupQuery,
  type ManifestHead,
  type Miss,
  miss,
  type Obstacle,
} from '../../base/core/lookup.ts'
import type { Clock, Logger, Metrics } from '../../base/core/ports.ts'
import { formatReference, type OfferFilter, type Reference } from '../../base/core/reference.ts'
import type { TagRules } from '../../base/core/settings.ts'
import { within } from '../../base/system/within.ts'
import type { RequestAccess } from '../access/request-access.ts'
import type { RepositoryName } from '../access/rules/image-access.ts'
import type { ClusterBuild, ClusterBuilds } from '../tags/cluster-builds.ts'
import { ExcludedPulls } from '../tags/excluded-pulls.ts'
import type { FailureObserver } from '../tags/failure-observer.ts'
import { originalNamesIn } from '../tags/original-names.ts'
import type { PrivateManifests } from '../tags/private-manifests.ts'
import type { PullAttempts } from '../tags/pull-attempts.ts'
import type { RegistryPages } from '../tags/registry-pages.ts'
import type { ServedPulls } from '../tags/served-pulls.ts'
import type { TagPulls } from '../tags/tag-pulls.ts'
import type { TagSource } from '../tags/tag-source.ts'
import type { TestCredentials } from './credential-tests.ts'
import type { OutageFacts } from './outage-facts.ts'
import { obstacleOf } from './reasons.ts'
import type { TagFacts, TagResolution } from './tag-facts.ts'

/** If the decision on access takes longer, it is waiting for the registry, and the check of the tag runs concurrently. */
const accessHeadStartMs = 250

/** The digest to serve. See `Found` for the other fields. */
export interface Resolved {
  readonly digest: Digest
  readonly unchecked?: string
  readonly head?: ManifestHead | undefined
}

/** A local client's request for a tag under `resolveTags: current`. */
type CurrentRequest = TagResolution & { readonly name: TagName }

export interface TagServices {
  readonly builds: ClusterBuilds
  /** Decides who resolves a tag under `resolveTags: current`. */
  readonly resolver: TagFacts
  readonly pulls: TagPulls
  readonly attempts: Pick<PullAttempts, 'observe' | 'downloads'>
  readonly failures: FailureObserver
  readonly privateManifests?: Pick<
    PrivateManifests,
    'resolved' | 'requested' | 'isLeftToRegistry' | 'afterDownload'
  >
  readonly pages?: Pick<RegistryPages, 'requested'>
  readonly namespaces?: Pick<OutageFacts, 'authorize'>
  /** Observes each request for a tag or a digest at the second entry. */
  readonly pullFailed?: (name: TagName) => void
  /** Observes each name that the first entry leaves to the registry, and each download that begins there. */
  readonly limits?: Record<'pullBegan' | 'pullProceeds', (name: RepositoryName) => void>
  readonly served?: Pick<ServedPulls, 'resolved' | 'declined'>
}

export interface ReferencesOptions {
  readonly catalog: CatalogService
  readonly tagRules: (registry: string) => TagRules
  readonly access: RequestAccess
  readonly tags: Pick<TagServices, 'builds' | 'namespaces' | 'pullFailed' | 'served'> & {
    readonly resolver: Pick<TagFacts, 'begin' | 'record'>
  }
  readonly tagSource: Pick<TagSource, 'whyRegistry'>
  /** Tags that `starling spread` is resolving at the registry right now. */
  readonly bypassedTags: ReadonlySet<Reference>
  readonly filter: OfferFilter
  readonly clock: Clock
  readonly log: Logger
  readonly metrics: Metrics
}

/** Whether peers may resolve a tag. `latest` needs no `shareLatest` if it is checked, or if an import defines it. */
export function isSharedTag(
  filter: OfferFilter,
  catalog: Pick<CatalogService, 'findTag'>,
  { registry, repository, tag }: TagName,
  resolve: TagRules['resolve'],
): boolean {
  if (resolve === 'current') return !filter.excludes(registry, repository, tag)
  if (filter.offers(registry, repository, tag)) return true
  return (
    !filter.excludes(registry, repository, tag) && 'isImport' in catalog.findTag(registry, repository, tag)
  )
}

/** Resolves references by the rules for tags, exclusions and private images. Resolving a tag may first read its manifest. */
export function createReferences(
  options: Omit<ReferencesOptions, 'access'> & { readonly access: Pick<RequestAccess, 'refusal'> },
) {
  const { catalog, access, filter, clock, log, metrics } = options
  const { builds, resolver } = options.tags
  const pulls = new ExcludedPulls(filter, clock)
  const originalsOf = originalNamesIn(catalog, options.tagRules)

  /** Returns the two steps of a request: `leftToUpstream`, and unless that declines it, `resolve`. */
  function begin(registry: string, query: LookupQuery, testCredentials?: TestCredentials) {
    const { target, entry } = query
    const tag = target.kind === 'tag' ? target.tag : target.digest
    for (const repository of entry === 'second' ? originalsOf(registry, target.repository) : [])
      options.tags.pullFailed?.({ registry, repository, tag })
    // A tag that may be private is never resolved here, but the requests for its blobs follow.
    for (const repository of target.kind === 'tag' ? originalsOf(registry, target.repository) : [])
      pulls.asked(registry, repository, tag)
    const current = currentRequestOf(registry, query)
    let granted: Resolved | undefined

    async function decline(): Promise<Miss | undefined> {
      if (current === undefined) return leftToUpstream(registry, query)
      const deciding = current.builds.then((only) => leftToUpstream(registry, query, only))
      within(accessHeadStartMs, deciding).catch(current.prepare)
      return deciding
    }

    /** @param resolved undefined if the registry gets the pull */
    function report(resolved?: Resolved): void {
      if (!query.head || !rightsOf(query).usesPullRecords) return
      const name = { registry, repository: pulledRepository(registry, target.repository), tag }
      if (resolved === undefined) return void options.tags.served?.declined(name)
      const { digest, unchecked } = resolved
      const by = unchecked === undefined ? 'rule' : 'fallback'
      options.tags.served?.resolved(name, digest, granted ? 'record' : by)
    }

    return {
      async leftToUpstream(): Promise<Miss | undefined> {
        const declined = await decline()
        if (declined === undefined) return undefined
        const { digest, obstacle } =
          declined.miss === 'private' ? await forNamespaces(registry, query, testCredentials) : {}
        const detail = `${registry} is down or has closed a public image, and public.duringOutage admits this pull`
        granted = digest && { digest, ...(current && { unchecked: `the tag was not checked: ${detail}` }) }
        const decision = digest && ({ basis: 'unchecked', detail, build: { digest } } as const)
        if (current !== undefined) resolver.record(current.name, decision)
        if (!granted) report()
        return granted ? undefined : { ...declined, obstacle }
      },
      async resolve(): Promise<Resolved | Miss> {
        const resolved =
          granted ??
          (target.kind === 'digest'
            ? { digest: target.digest }
            : await findTag(registry, target.repository, tag, query, current))
        report('miss' in resolved ? undefined : resolved)
        return resolved
      },
    }
  }

  /** The build that a private pull gets in an outage, or else any known obstacle. */
  async function forNamespaces(
    registry: string,
    query: LookupQuery,
    testCredentials: TestCredentials | undefined,
  ): Promise<{ digest?: Digest; obstacle?: Obstacle | undefined }> {
    const { target, entry } = query
    const { namespaces } = options.tags
    const repository = soleOriginal(registry, target.repository)
    if (!namespaces || !rightsOf(query).readsPrivate || repository === undefined) return {}
    const tag = target.kind === 'tag' ? target.tag : undefined
    if (filter.excludes(registry, repository, tag) || isBypassed(registry, target.repository, tag)) return {}
    const name = { registry, repository, reference: target.kind === 'tag' ? target.tag : target.digest }
    const decision = await namespaces.authorize(name, entry, testCredentials)
    return decision.state === 'served' ? decision : { obstacle: obstacleOf(name, decision) }
  }

  /** Undefined if the rewritten name stands for no repository, or for several. */
  function soleOriginal(registry: string, asked: string): string | undefined {
    const originals = originalsOf(registry, asked)
    return originals.length === 1 ? originals[0] : undefined
  }

  /** The repository under which a pull is recorded. An ambiguous name stays as containerd has requested it. */
  function pulledRepository(registry: string, asked: string): string {
    return soleOriginal(registry, asked) ?? asked
  }

  function isBypassed(registry: string, asked: string, tag: string | undefined): boolean {
    const isRequested = (other: Reference) =>
      other.registry === registry &&
      other.tag === tag &&
      originalsOf(registry, asked).includes(other.repository)
    return options.bypassedTags.values().some(isRequested)
  }

  function currentRequestOf(registry: string, query: LookupQuery): CurrentRequest | undefined {
    const { target } = query
    if (target.kind !== 'tag' || !rightsOf(query).followsPullRules) return undefined
    if (options.tagRules(registry).resolve !== 'current') return undefined
    const repository = soleOriginal(registry, target.repository)
    if (repository === undefined) return undefined
    const name = { registry, repository, tag: target.tag }
    return { name, ...resolver.begin(name, query) }
  }

  /** Returns a miss if the registry must handle the request: to authorize a private image, or to resolve a tag for `starling spread`. */
  async function leftToUpstream(
    registry: string,
    query: LookupQuery,
    only?: readonly Digest[],
  ): Promise<Miss | undefined> {
    const { target } = query
    const isLocalTag = target.kind === 'tag' && rightsOf(query).followsPullRules
    const refusal = await access.refusal(registry, query, only)
    if (refusal !== undefined) return miss(registry, 'private', refusal)
    if (!isLocalTag || !isBypassed(registry, target.repository, target.tag)) return undefined
    return miss(registry, 'upstream-decides', `starling spread is resolving this tag at ${registry}`)
  }

  async function findTag(
    registry: string,
    asked: string,
    tag: string,
    query: LookupQuery,
    current: CurrentRequest | undefined,
  ): Promise<Resolved | Miss> {
    const { platform, entry } = query
    const { followsPullRules, reachesPeers } = rightsOf(query)
    const rules = options.tagRules(registry)
    const [repository, ...others] = followsPullRules ? originalsOf(registry, asked) : [asked]
    if (repository === undefined || others.length > 0) {
      const which =
        repository === undefined ? 'no known image' : `more than one image (${repository}, ${others[0]})`
      return miss(registry, 'unknown-tag', `after the rewrites for ${registry}, ${asked} matches ${which}`)
    }
    const name = { registry, repository, tag }
    if (!isSharedTag(filter, catalog, name, rules.resolve)) {
      const why = filter.excludes(registry, repository, tag)
        ? 'it matches excludeReferences'
        : 'shareLatest is off'
      const detail = `${formatReference(name)} is never resolved by peers: ${why}`
      return miss(registry, 'excluded', detail)
    }
    if (rules.resolve === false) {
      return miss(registry, 'excluded', `tags of ${registry} are not resolved by peers: resolveTags is off`)
    }
    const startedMs = clock.monotonicMs()
    const ifServable = async (chosen: Resolved | Miss) => {
      if ('miss' in chosen || entry === 'second') return chosen
      const why = await options.tagSource.whyRegistry({ ...name, digest: chosen.digest, platform, startedMs })
      return why === undefined ? chosen : miss(registry, 'upstream-decides', why)
    }
    if (!reachesPeers) return served(name, builds.announced(name))
    if (current === undefined) {
      const chosen = served(name, await builds.choose(name, { platform }))
      return followsPullRules ? ifServable(chosen) : chosen
    }
    const decision = await current.decide()
    resolver.record(name, decision)
    if (decision.basis === 'unchanged') return { digest: decision.digest, head: decision.head }
    if (decision.basis === 'moved') {
      const { digest, head, detail } = decision
      // Containerd would ask its next host, which may be another mirror with the old build.
      return { ...miss(registry, 'upstream-decides', detail), ...(head && { resolved: { ...head, digest } }) }
    }
    if (decision.build === undefined) return miss(registry, 'upstream-decides', decision.detail)
    const chosen = served(name, decision.build)
    if (decision.basis === 'import') return ifServable(chosen)
    return 'miss' in chosen || decision.basis === 'cluster'
      ? chosen
      : { ...chosen, unchecked: decision.detail }
  }

  /** The cluster's build, or the reason why it has none. */
  function served(tagName: TagName, { found, digest }: ClusterBuild): Resolved | Miss {
    const { registry } = tagName
    const name = formatReference(tagName)
    if (found.state === 'agreed') return { digest: found.digest }
    if (found.state === 'foreign' && found.isUnread)
      return { ...miss(registry, 'no-holder', found.detail), cause: 'holders-failed' }
    if (found.state === 'foreign') return miss(registry, 'other-platform', found.detail)
    if (found.state === 'unknown') {
      return miss(registry, 'unknown-tag', `no live node of the cluster announces ${name}`)
    }
    const sides = found.sides.map((side) => `${side.digest} on ${side.holders}`).join(', ')
    if (digest === undefined)
      return miss(registry, 'tag-disputed', `the nodes disagree on ${name} (${sides}), so upstream decides`)
    metrics.count('starling_disputed_tags_answered_total')
    log.warn({ reference: name, sides, digest }, 'the nodes disagree on a tag; the majority is served')
    return { digest }
  }

  /** Whether the blob may belong to an excluded image. An ambiguous repository counts as excluded. */
  function isExcluded(registry: string, asked: string): boolean {
    if (!filter.excludesAny) return false
    const repository = soleOriginal(registry, asked)
    return repository === undefined || pulls.has(registry, repository)
  }

  return { begin, isExcluded }
}
