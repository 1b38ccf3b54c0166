import type { RequestAccess } from '../access/request-access.ts'
import type { CatalogService } from '../core/cluster.ts'
import type { Digest } from '../core/digest.ts'
import { type LookupQuery, type Miss, miss } from '../core/lookup.ts'
import type { Clock, Logger, Metrics } from '../core/ports.ts'
import type { OfferFilter, Reference } from '../core/reference.ts'
import type { TagRules } from '../core/settings.ts'
import type { UpstreamReach } from '../upstream/upstream-reach.ts'
import { ExcludedPulls } from './excluded-pulls.ts'
import type { MachineTags, TagName } from './machine-tags.ts'
import { majorityDigest } from './majority.ts'
import { originalNamesIn } from './original-names.ts'
import type { TagSource } from './tag-source.ts'

export interface ReferencesOptions {
  readonly catalog: CatalogService
  readonly tagRules: (registry: string) => TagRules
  readonly access: RequestAccess
  /** Used by `resolveTags: fresh`. */
  readonly upstream: Pick<UpstreamReach, 'decidesTag'>
  readonly machineTags: Pick<MachineTags, 'find'>
  readonly tagSource: Pick<TagSource, 'whyRegistry'>
  /** Tags that `starling spread` is resolving at the registry right now. */
  readonly bypassedTags: ReadonlySet<Reference>
  readonly filter: OfferFilter
  readonly clock: Clock
  readonly log: Logger
  readonly metrics: Metrics
}

/** Whether peers may resolve a tag. An imported `latest` needs no `shareLatest`, because the operator has defined it. */
export function isSharedTag(
  filter: OfferFilter,
  catalog: Pick<CatalogService, 'findTag'>,
  { registry, repository, tag }: TagName,
): boolean {
  if (filter.offers(registry, repository, tag)) return true
  return (
    !filter.excludes(registry, repository, tag) && 'isImport' in catalog.findTag(registry, repository, tag)
  )
}

/** Resolves references by the rules for tags, exclusions and private images. Resolving a tag may first read its manifest. */
export function createReferences(options: ReferencesOptions) {
  const { catalog, access, filter, clock, log, metrics } = options
  const pulls = new ExcludedPulls(filter, clock)
  const originalsOf = originalNamesIn(catalog, options.tagRules)

  /**
   * Returns a miss if the registry must handle the request: to authorize a private image, or to resolve a fresh tag.
   */
  async function leftToUpstream(registry: string, query: LookupQuery): Promise<Miss | undefined> {
    const { target, fromPeer, exact = false } = query
    const isLocalTag = target.kind === 'tag' && !fromPeer && !exact
    // Both checks may wait for the registry, so they run concurrently.
    const isFresh = isLocalTag ? registryDecidesFreshTag(registry, target.repository, target.tag) : false
    const refusal = await access.refusal(registry, query)
    if (refusal !== undefined) return miss(registry, 'private', refusal)
    if (!isLocalTag) return undefined
    const isRequested = (other: Reference) =>
      other.registry === registry &&
      other.tag === target.tag &&
      originalsOf(registry, target.repository).includes(other.repository)
    if (options.bypassedTags.values().some(isRequested)) {
      return miss(registry, 'upstream-decides', `starling spread is resolving this tag at ${registry}`)
    }
    if (!(await isFresh)) return undefined
    const detail = `${registry} resolves its tags unless it is known to be down: resolveTags is fresh`
    return miss(registry, 'upstream-decides', detail)
  }

  /** With `resolveTags: fresh`, the cluster resolves a tag only if the registry cannot. */
  async function registryDecidesFreshTag(registry: string, asked: string, tag: string): Promise<boolean> {
    if (options.tagRules(registry).resolve !== 'fresh') return false
    const [repository, ...others] = originalsOf(registry, asked)
    if (repository === undefined || others.length > 0) return true
    // Other rules decline such a tag in an outage too, so a request would only delay the pull.
    if (access.isListed({ registry, repository }) || !filter.offers(registry, repository, tag)) return false
    return options.upstream.decidesTag(registry, repository, tag)
  }

  async function resolve(registry: string, query: LookupQuery): Promise<Digest | Miss> {
    const { target } = query
    return target.kind === 'digest' ? target.digest : findTag(registry, target.repository, target.tag, query)
  }

  async function findTag(registry: string, asked: string, tag: string, query: LookupQuery) {
    const { fromPeer, exact = false, platform } = query
    const rules = options.tagRules(registry)
    const [repository, ...others] = fromPeer || exact ? [asked] : originalsOf(registry, asked)
    if (repository === undefined || others.length > 0) {
      const which =
        repository === undefined ? 'no known image' : `more than one image (${repository}, ${others[0]})`
      return miss(registry, 'unknown-tag', `after the rewrites for ${registry}, ${asked} matches ${which}`)
    }
    const name = `${registry}/${repository}:${tag}`
    pulls.asked(registry, repository, tag)
    if (!isSharedTag(filter, catalog, { registry, repository, tag })) {
      const why = filter.excludes(registry, repository, tag)
        ? 'it matches excludeReferences'
        : 'shareLatest is off'
      const detail = `${name} is never resolved by peers: ${why}`
      return miss(registry, 'excluded', detail)
    }
    if (rules.resolve === false) {
      return miss(registry, 'excluded', `tags of ${registry} are not resolved by peers: resolveTags is off`)
    }
    const majority = rules.disputed === 'majority'
    const startedMs = clock.monotonicMs()
    const ifServable = async (digest: Digest) => {
      // With `fresh`, this point is reached only during an outage of the registry.
      if (fromPeer || exact || rules.resolve === 'fresh') return digest
      const why = await options.tagSource.whyRegistry({
        registry,
        repository,
        tag,
        digest,
        platform,
        startedMs,
      })
      return why === undefined ? digest : miss(registry, 'upstream-decides', why)
    }
    const found = fromPeer
      ? catalog.findTag(registry, repository, tag)
      : await options.machineTags.find({ registry, repository, tag }, { platform, majority })
    if (found.state === 'agreed') return ifServable(found.digest)
    if (found.state === 'foreign') return miss(registry, 'other-platform', found.detail)
    if (found.state === 'unknown') {
      return miss(registry, 'unknown-tag', `no live node of the cluster announces ${name}`)
    }
    const sides = found.sides.map((side) => `${side.digest} on ${side.holders}`).join(', ')
    const chosen = majority ? majorityDigest(found.sides) : undefined
    if (chosen !== undefined) {
      metrics.count('starling_disputed_tags_answered_total')
      log.warn(
        { reference: name, sides, digest: chosen },
        'the nodes disagree on a tag; the majority is served',
      )
      return ifServable(chosen)
    }
    return miss(registry, 'tag-disputed', `the nodes disagree on ${name} (${sides}), so upstream decides`)
  }

  /** Whether the blob may belong to an excluded image. An ambiguous repository counts as excluded. */
  function isExcluded(registry: string, asked: string): boolean {
    if (!filter.excludesAny) return false
    const [repository, ...others] = originalsOf(registry, asked)
    return repository === undefined || others.length > 0 || pulls.has(registry, repository)
  }

  return { leftToUpstream, resolve, isExcluded }
}
