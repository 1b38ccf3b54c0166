// Decides on the main thread where a request is served from: the local store, ranked peers, a shared download or the
// upstream registry. `forPeer` and `forClient` list the sources in the order of their precedence.

import { rightsOf } from '../../base/core/client.ts'
import type { MembershipService } from '../../base/core/cluster.ts'
import { leaveReasons } from '../../base/core/leave-reason.ts'
import {
  type BlobName,
  type Found,
  foundIn,
  hasCandidates,
  type LookupAnswer,
  type LookupQuery,
  type Miss,
  miss,
  type RegistryControl,
  requeued,
} from '../../base/core/lookup.ts'
import { createLru } from '../../base/core/lru.ts'
import type { FetchedContent } from '../../base/core/manifest.ts'
import { CredentialTests, type TestCredentials } from '../admission/credential-tests.ts'
import { observePull } from '../admission/observed-pulls.ts'
import { createReferences, type ReferencesOptions, type TagServices } from '../admission/references.ts'
import { joinFlight, type LookupFlights } from '../flights/lookup.ts'
import { type BootLookupOptions, createBootLookup } from './boot-lookups.ts'
import { findInOtherRegistries } from './other-registries.ts'
import type { ReadAhead } from './read-ahead.ts'
import { createRegistryNames, type RegistryNamesOptions } from './registry-names.ts'
import { fallingBack, type SourceSelector } from './source-selector.ts'
import { type UnfinishedOptions, withUnfinished } from './unfinished.ts'

const maxRepositories = 256

type DownloadClaim = NonNullable<LookupQuery['claim']>

export interface LookupOptions
  extends RegistryNamesOptions,
    ReferencesOptions,
    UnfinishedOptions,
    Pick<BootLookupOptions, 'witnesses'> {
  readonly membership: MembershipService
  readonly tags: TagServices & BootLookupOptions['tags']
  readonly tagSource: ReferencesOptions['tagSource'] & BootLookupOptions['tagSource']
  readonly readAhead?: ReadAhead
  readonly selector: SourceSelector
  readonly flights: LookupFlights
  /** Whether the first scan of the store is still running. */
  readonly isListing: () => boolean
  /** A miss that it returns ends the lookup, which nothing else then observes. */
  readonly intercept?: (registry: string, query: LookupQuery) => Miss | undefined
  /** See `Found.fetched`. */
  readonly justFetched?: (blob: BlobName, sinceMs: number) => FetchedContent | undefined
  /** Observes each lookup in a mirrored registry, and may delay it. */
  readonly beforeLookup?: (registry: string, query: LookupQuery) => Promise<void> | undefined
}

/** Creates the lookups, which use the in-memory catalog. */
export function createLookups(options: LookupOptions): Pick<RegistryControl, 'lookup' | 'list'> {
  const { catalog, access, selector, flights, readAhead, clock, metrics } = options
  const { registryOfQuery, list } = createRegistryNames(options)
  const { begin, isExcluded } = createReferences(options)
  /** When a local client has last requested a tag of each repository. */
  const tagRequests = createLru<string, number>(maxRepositories)
  const lookUpForNewNode = createBootLookup(options)
  const credentialTests = new CredentialTests()

  async function lookup(asked: LookupQuery, testCredentials?: TestCredentials): Promise<LookupAnswer> {
    const registry = registryOfQuery(asked)
    const { role, usesPullRecords } = rightsOf(asked)
    if (role === 'new-node')
      return lookUpForNewNode(typeof registry === 'string' ? registry : counted(registry), asked)
    if (typeof registry !== 'string') return counted(registry)
    const observed = (answer: LookupAnswer) => {
      if (usesPullRecords && asked.head)
        options.tags.privateManifests?.resolved({ registry, repository: asked.target.repository }, answer)
      return answer
    }
    const intercepted = options.intercept?.(registry, asked)
    if (intercepted !== undefined) return intercepted
    const delay = options.beforeLookup?.(registry, asked)
    if (delay !== undefined) await delay
    const lookUp = () => lookupIn(registry, asked, testCredentials).then(observed)
    const isObserved =
      usesPullRecords && (asked.entry !== undefined || options.tagRules(registry).resolve === 'current')
    return isObserved ? observePull(registry, asked, lookUp, options.tags) : lookUp()
  }

  async function lookupIn(
    registry: string,
    asked: LookupQuery,
    testCredentials?: TestCredentials,
  ): Promise<LookupAnswer> {
    const image = { registry, repository: asked.target.repository }
    const path = `${registry}/${image.repository}`
    const { usesPullRecords, readsPrivate, reachesPeers } = rightsOf(asked)
    const isForPull = usesPullRecords && readsPrivate
    if (isForPull && asked.target.kind === 'tag') tagRequests.set(path, clock.monotonicMs())
    const reference = begin(registry, asked, testCredentials)
    const declined = await reference.leftToUpstream()
    const isListedLayer = declined === undefined && (await access.isListedLayer(registry, asked))
    const query = { ...asked, isListedLayer }
    const startedMs = clock.monotonicMs()
    const resolved = declined ?? (await reference.resolve())
    if ('miss' in resolved) {
      if (query.head && reachesPeers) beginPull(image, resolved)
      return counted(resolved, startedMs)
    }
    const { digest, unchecked, head } = resolved
    const blob = { ...image, digest }
    if (!reachesPeers) return forPeer(blob, query, counted(findStored(blob, query), startedMs))
    const held = counted(findHolders(blob, query), startedMs)
    const isRemote = isForPull && held.found && held.source === 'holders'
    const fetched = isRemote ? options.justFetched?.(blob, tagRequests.get(path) ?? Infinity) : undefined
    const answer = await forClient(blob, query, { ...held, ...(fetched && { fetched }) })
    if (!hasCandidates(answer)) return answer
    const isGuarded = access.guards(registry)
    return {
      ...answer,
      ...(isGuarded && answer.source !== 'store' && { guarded: true }),
      ...(isGuarded && isListedLayer && { isListedLayer }),
      ...(head !== undefined && { head }),
      ...(unchecked !== undefined && { unchecked }),
    }
  }

  /** A peer reads from the store, from this node's download, or from its spool. */
  async function forPeer(blob: BlobName, query: LookupQuery, stored: Found | Miss): Promise<LookupAnswer> {
    if (stored.found || stored.miss !== 'not-local' || query.target.kind === 'tag') return stored
    const { registry, repository, digest } = blob
    if (query.isUnfinished) {
      const spool = await options.unfinished?.()?.spoolOf(blob)
      return spool ? { found: true, source: 'spool', registry, digest, spool, peers: [] } : stored
    }
    // Containerd does not request a stored blob, so waiting cannot change its refusal.
    const isRefused = catalog.hasLocal(registry, digest)
    // A follower's request may precede that of this node's containerd, which determines the download's repository.
    if (!isRefused && !query.head && !flights.serves(blob)) await flights.expect(blob)
    const spools = query.head || isExcluded(registry, repository) ? undefined : readAhead
    if (
      !isRefused &&
      flights.serves(blob) &&
      access.canServe(blob, query, readAhead?.spools.imageOf(digest))
    ) {
      const { spool, isRelayed = false } = spools?.followed(blob) ?? {}
      return { found: true, source: 'download', registry, digest, spool, isRelayed }
    }
    // Containerd's download may belong to a private repository, whereas a peer has authorized the spool for this one.
    return spools?.offer(blob) ?? stored
  }

  /** Containerd, or another local client, reads from the store, a spool, peers or else the registry. */
  function forClient(blob: BlobName, query: LookupQuery, held: Found | Miss): Promise<LookupAnswer> {
    return query.claim === undefined
      ? withoutClaim(blob, query, held)
      : forDownload(blob, query, query.claim, held)
  }

  /** A request without a claim takes part in no flight, so only complete copies serve it. */
  async function withoutClaim(blob: BlobName, query: LookupQuery, held: Found | Miss): Promise<LookupAnswer> {
    const mayBeElsewhere = !held.found && query.target.kind !== 'tag'
    const elsewhere = mayBeElsewhere ? findInOtherRegistries(blob, options) : undefined
    const answer = elsewhere ?? held
    if (query.head) {
      beginPull(blob, answer)
      return selector.withoutAvoided(blob, answer, 'head')
    }
    // Starling's own copies read short pieces, which no rule moves to a faster holder.
    if (rightsOf(query).role === 'starling' && held.found)
      return { ...held, candidates: selector.fastestFirst(held.candidates) }
    return answer
  }

  /** Decides between the store, another turn in containerd's queue, the registry and the cluster. */
  async function forDownload(
    blob: BlobName,
    query: LookupQuery,
    claim: DownloadClaim,
    held: Found | Miss,
  ): Promise<LookupAnswer> {
    const isShared = !isExcluded(blob.registry, blob.repository)
    const isStored = held.found && (held.source === 'store' || held.fetched !== undefined)
    // An index leads to one manifest for each platform, and each of those images has its own leader.
    if (claim.isManifest) flights.beginPull(blob)
    const step = claim.isSpooled ? undefined : await selector.requested(blob, claim, isStored)
    const isHeld = claim.isManifest && held.found && step === undefined && rightsOf(query).usesPullRecords
    const { entry } = query
    if (isHeld && entry !== 'second' && (await options.tags.privateManifests?.isLeftToRegistry(blob, entry)))
      return miss(
        blob.registry,
        'private-manifest',
        `${blob.registry} serves the manifests of a pull that it has authorized`,
      )
    if (isStored) return held
    if (step === undefined) return fromCluster(blob, claim, held, isShared)
    if (step === 'requeue') return requeued(blob)
    if (step === 'trial' || step === 'cpu-starved') readAhead?.spools.drop(blob.digest, true)
    if (step === 'trial' && isShared) await flights.lead(blob)
    return fallingBack(blob, leaveReasons[step])
  }

  /** Tries a spool, then a flight or the holders, and then the holders under another registry. */
  async function fromCluster(
    blob: BlobName,
    claim: DownloadClaim,
    held: Found | Miss,
    isShared: boolean,
  ): Promise<LookupAnswer> {
    const holders = await selector.withoutAvoided(blob, selector.withAwaited(blob, held))
    const filled = claim.isSpooled ? readAhead?.spools.named(blob) : undefined
    if (claim.isSpooled && filled === undefined)
      return miss(blob.registry, 'not-local', 'the read-ahead has ended')
    const terms = {
      ...claim,
      isAhead: filled?.isAttached === false,
      hasOtherImages: selector.hasOtherImages(blob),
    }
    const shared =
      readAhead?.attach(blob, claim, holders.found) ??
      (isShared ? await joinFlight(blob, terms, holders, flights, selector) : holders)
    const other = shared.found ? undefined : findInOtherRegistries(blob, options)
    const answer = other === undefined ? shared : await selector.withoutAvoided(blob, other)
    if (!claim.isSpooled) selector.answered(blob, claim, answer, other ?? held)
    return hasCandidates(answer) ? withUnfinished(blob, answer, options) : answer
  }

  function beginPull(image: Omit<BlobName, 'digest'>, answer: Found | Miss): void {
    // Holders that have just failed this pull get no second chance in it.
    const keepsPenalties = !answer.found && answer.cause === 'holders-failed'
    selector.beginPull(image, answer.found ? answer.digest : undefined, keepsPenalties)
    flights.beginPull(image)
  }

  function findStored(blob: BlobName, query: LookupQuery): Found | Miss {
    const { registry, repository, digest } = blob
    if (catalog.hasLocal(registry, digest) && access.canServe(blob, query)) return foundIn('store', blob)
    return options.isListing()
      ? miss(registry, 'still-listing', 'this node has just started and is still scanning its store')
      : miss(registry, 'not-local', `this node does not hold ${digest} of ${registry}/${repository}`)
  }

  function findHolders(blob: BlobName, query: LookupQuery): Found | Miss {
    const { registry, digest } = blob
    const isLocal = catalog.hasLocal(registry, digest)
    // A spool is no download of containerd.
    if (!isLocal && query.claim?.isSpooled !== true) {
      const isDownload = query.head !== true && rightsOf(query).readsPrivate
      const repository = isDownload && access.guards(registry) ? blob.repository : undefined
      catalog.expect(registry, digest, { isExcluded: isExcluded(registry, blob.repository), repository })
    }
    const { candidates, holders } = selector.candidatesFor(registry, digest, blob.repository)
    if (isLocal && access.canServe(blob, query)) return foundIn('store', blob, candidates, holders)
    if (candidates.length > 0) return foundIn('holders', blob, candidates, holders)
    if (holders > 0) {
      const detail = `${holders === 1 ? 'the node that holds' : `the ${holders} nodes that hold`} ${digest} of ${registry} cannot be used now: in quarantine for corrupt data, or not reachable`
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

  /** The metrics cover only the catalog's answer, and no wait for a registry or a steward. */
  function counted<T extends Found | Miss>(answer: T, startedMs = clock.monotonicMs()): T {
    const result = answer.found ? (answer.source === 'store' ? 'local' : 'peer') : answer.miss
    metrics.observe('starling_lookup_duration_seconds', (clock.monotonicMs() - startedMs) / 1000)
    metrics.count('starling_lookups_total', { result })
    return answer
  }

  return {
    lookup: (query) =>
      query.head || query.target.kind === 'tag'
        ? credentialTests.run(query, (test) => lookup(query, test))
        : lookup(query),
    list,
  }
}
