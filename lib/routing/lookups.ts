// Decides on the main thread where a request is served from: the local store, ranked peers, a shared download or the
// upstream registry. Rules for tags and private images apply here.

import type { RequestAccess } from '../access/request-access.ts'
import { type CatalogService, isMirrored, type MembershipService, type MirrorSet } from '../core/cluster.ts'
import type { Digest } from '../core/digest.ts'
import type {
  ListAnswer,
  LookupAnswer,
  LookupMiss,
  LookupQuery,
  RegistryControl,
  RegistryListQuery,
} from '../core/lookup.ts'
import type { Clock, Logger, Metrics } from '../core/ports.ts'
import { canonicalRegistry, type OfferFilter, type Reference } from '../core/reference.ts'
import type { TagRules } from '../core/settings.ts'
import { type LookupFlights, withSharedDownload } from '../flights/lookup.ts'
import type { UpstreamReach } from '../upstream/upstream-reach.ts'
import { ExcludedPulls } from './excluded-pulls.ts'
import type { MachineTags } from './machine-tags.ts'
import { majorityDigest } from './majority.ts'
import { originalNamesIn } from './original-names.ts'
import { findInOtherRegistries } from './other-registries.ts'
import type { ReadAhead } from './read-ahead.ts'
import { registryOfDigest } from './registry-of-digest.ts'
import type { SourceJudge } from './source-judge.ts'
import type { TagSource } from './tag-source.ts'

export interface LookupOptions {
  readonly catalog: CatalogService
  readonly membership: MembershipService
  readonly mirrors: () => MirrorSet
  readonly tagRules: (registry: string) => TagRules
  readonly access: RequestAccess
  /** Used by `resolveTags: fresh`. */
  readonly upstream: Pick<UpstreamReach, 'decidesTag'>
  readonly machineTags: Pick<MachineTags, 'find'>
  readonly tagSource: Pick<TagSource, 'whyRegistry'>
  /** Tags that `starling spread` is resolving at the registry right now. */
  readonly bypassedTags: ReadonlySet<Reference>
  readonly filter: OfferFilter
  readonly readAhead?: ReadAhead
  readonly judge: SourceJudge
  readonly flights: LookupFlights
  readonly clock: Clock
  readonly log: Logger
  readonly metrics: Metrics
  /** Whether the first scan of the store is still running. */
  readonly isListing: () => boolean
}

/** Creates the lookups. They use the in-memory catalog, but resolving a tag may first read its manifest. */
export function createLookups(options: LookupOptions): Pick<RegistryControl, 'lookup' | 'list'> {
  const { catalog, membership, mirrors, filter, judge, flights, readAhead, clock, log, metrics } = options
  const pulls = new ExcludedPulls(filter, clock)
  const { access } = options
  const originalsOf = originalNamesIn(catalog, options.tagRules)

  async function lookup(asked: LookupQuery): Promise<LookupAnswer> {
    const left = await leftToUpstream(asked)
    const named = registryOfQuery(asked)
    const isListedLayer =
      left === undefined && typeof named === 'string' && (await access.isListedLayer(named, asked))
    const query = isListedLayer === (asked.isListedLayer ?? false) ? asked : { ...asked, isListedLayer }
    const started = clock.monotonicMs()
    const answer = left ?? (await findInCatalog(query))
    const result = answer.found ? (answer.local ? 'local' : 'peer') : answer.miss
    metrics.observe('starling_lookup_duration_seconds', (clock.monotonicMs() - started) / 1000)
    metrics.count('starling_lookups_total', { result })
    const { registry } = answer
    if (registry === undefined) return answer
    const share = async (known: LookupAnswer) => {
      const join = (asked: LookupQuery) => shareDownload(registry, asked, known)
      const isHidden = query.fromPeer && isExcluded(registry, query.target.repository)
      return readAhead === undefined || isHidden ? join(query) : readAhead.route(query, known, join)
    }
    const all = await withOtherRegistries(query, await judge.route(query, answer, share))
    if (!all.found || query.fromPeer || !access.guards(registry)) return all
    return { ...all, ...(!all.local && { guarded: true }), ...(isListedLayer && { isListedLayer }) }
  }

  /** Replaces a miss with the holders under other registries, unless the registry is the better source. */
  async function withOtherRegistries(query: LookupQuery, answer: LookupAnswer): Promise<LookupAnswer> {
    const other = findInOtherRegistries(query, answer, {
      catalog,
      membership,
      access,
      candidatesFor: (registry, digest) => judge.candidatesFor(registry, digest).candidates,
    })
    if (other === undefined) return answer
    return judge.route(query, other, async (routed) => routed)
  }

  /** Adds a shared download, if exclusions and private rules allow it. */
  async function shareDownload(
    registry: string,
    query: LookupQuery,
    known: LookupAnswer,
  ): Promise<LookupAnswer> {
    const { fromPeer, target } = query
    const share = () => withSharedDownload(query, known, flights, judge)
    if (!fromPeer) return isExcluded(registry, target.repository) ? known : share()
    if (known.found || target.kind !== 'digest') return known
    const canServe = () => access.canServe({ registry, ...target }, query)
    // Containerd does not request a stored blob, so waiting cannot change this refusal.
    if (catalog.hasLocal(registry, target.digest) && !canServe()) return known
    // A follower's request may wait for that of this node's containerd, which determines the download's repository.
    const shared = await share()
    return canServe() ? shared : known
  }

  /**
   * Returns a miss if the registry must handle the request: to authorize a private image, or to resolve a fresh tag.
   */
  async function leftToUpstream(query: LookupQuery): Promise<LookupAnswer | undefined> {
    const { target, fromPeer, exact = false } = query
    const registry = registryOfQuery(query)
    if (typeof registry !== 'string') return undefined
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

  async function findInCatalog(query: LookupQuery): Promise<LookupAnswer> {
    const { target, fromPeer } = query
    const registry = registryOfQuery(query)
    if (typeof registry !== 'string') return registry
    const digest =
      target.kind === 'digest' ? target.digest : await findTag(registry, target.repository, target.tag, query)
    if (typeof digest !== 'string') return digest
    const isLocal = catalog.hasLocal(registry, digest)
    const local = isLocal && access.canServe({ registry, repository: target.repository, digest }, query)
    if (fromPeer) {
      if (!local && options.isListing())
        return miss(registry, 'still-listing', 'this node has just started and is still scanning its store')
      return local
        ? { found: true, registry, digest, local, candidates: [], holders: 0 }
        : miss(registry, 'not-local', `this node does not hold ${digest} of ${registry}/${target.repository}`)
    }
    // A spool is no download of containerd.
    if (!isLocal && query.claim?.isSpooled !== true) {
      const isDownload = query.head !== true && query.anonymous !== true
      const repository = isDownload && access.guards(registry) ? target.repository : undefined
      catalog.expect(registry, digest, { isExcluded: isExcluded(registry, target.repository), repository })
    }
    const { candidates, holders } = judge.candidatesFor(registry, digest)
    if (local || candidates.length > 0) return { found: true, registry, digest, local, candidates, holders }
    if (holders > 0) {
      const detail = `${holders === 1 ? 'the node that holds' : `the ${holders} nodes that hold`} ${digest} of ${registry} cannot be used now: in quarantine for corrupt data (see starling peers), or not reachable`
      return { ...miss(registry, 'no-holder', detail), cause: 'holders-unusable' }
    }
    const mirroring = catalog.summaries().find((summary) => summary.registry === registry)?.origins ?? 0
    const sharing = `${mirroring} ${mirroring === 1 ? 'node shares' : 'nodes share'} it`
    return miss(
      registry,
      'no-holder',
      `no live node of the cluster holds ${digest} of ${registry} (${sharing})`,
    )
  }

  /**
   * A digest identifies its content in any registry, but a tag does not. Without `?ns=`, the client may mean any mirrored registry,
   * including one whose images the cluster does not hold.
   */
  function registryOfQuery({ registry, target }: LookupQuery) {
    const byDigest =
      registry === undefined && target.kind === 'digest'
        ? registryOfDigest(target.repository, target.digest, { catalog, access, originalsOf })
        : undefined
    const found = findRegistry(registry ?? byDigest, target.repository)
    if (registry !== undefined || target.kind !== 'tag' || typeof found !== 'string') return found
    const { names, wildcard } = mirrors()
    if (!wildcard && names.length === 1) return found
    const detail = `cannot resolve ${target.repository}:${target.tag} because several registries are mirrored; add ?ns=REGISTRY, or pull by digest`
    return miss(undefined, 'ambiguous-registry', detail)
  }

  /** Returns the request's registry, or the miss that explains why it is unknown. */
  function findRegistry(asked: string | undefined, repository: string | undefined) {
    if (asked !== undefined) {
      const registry = canonicalRegistry(asked)
      return isMirrored(mirrors(), registry)
        ? registry
        : miss(registry, 'not-mirrored', `${registry} is not mirrored on this node`)
    }
    if (repository === undefined) {
      const names = catalog.registries()
      return names.length === 1 && names[0] !== undefined
        ? names[0]
        : miss(undefined, 'ambiguous-registry', `specify the registry with ?ns=, one of: ${names.join(', ')}`)
    }
    const known = catalog.registryOf(repository)
    if (known === 'ambiguous') {
      const detail = `several mirrored registries have the repository ${repository}; specify one with ?ns=`
      return miss(undefined, 'ambiguous-registry', detail)
    }
    return known ?? miss(undefined, 'no-registry', `no mirrored registry knows the repository ${repository}`)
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
    if (!filter.offers(registry, repository, tag)) {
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

  async function list(query: RegistryListQuery): Promise<ListAnswer> {
    const registry = findRegistry(query.registry, query.repository)
    if (typeof registry !== 'string') return registry
    const isHidden = (name: string) => query.anonymous === true && access.isPrivate(registry, name)
    if (query.repository === undefined) {
      const names = catalog.repositories(registry).filter((name) => !isHidden(name))
      return { found: true, registry, names }
    }
    if (isHidden(query.repository)) {
      return miss(
        registry,
        'private',
        `${registry}/${query.repository} is private, and the client has shown no certificate`,
      )
    }
    const tags = catalog.tags(registry, query.repository)
    return tags.length === 0
      ? miss(registry, 'unknown-tag', `no live node announces a tag of ${registry}/${query.repository}`)
      : { found: true, registry, names: tags }
  }

  return { lookup, list }
}

function miss(registry: string | undefined, why: LookupMiss, detail: string) {
  return { found: false, registry, miss: why, detail } as const
}
