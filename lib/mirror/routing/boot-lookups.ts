// The lookups for a new node's boot entry. The rules for access and tags are those of this node's own containerd, but a lookup takes
// part in no flight. Its options offer none of this node's records of pulls, retries and pods, so it neither reads nor writes them.

import type { OutageCheckMode } from '../../adapters/upstream/outage-check.ts'
import type { RegistryClient } from '../../adapters/upstream/registry-client.ts'
import type { UpstreamReach } from '../../adapters/upstream/upstream-reach.ts'
import {
  type BlobName,
  type Found,
  foundIn,
  type LookupAnswer,
  type LookupQuery,
  type Miss,
  miss,
} from '../../base/core/lookup.ts'
import { upTo } from '../../base/system/within.ts'
import type { OutageWitnesses } from '../access/outage-witnesses.ts'
import { createReferences, type ReferencesOptions, type Resolved } from '../admission/references.ts'
import type { TagFacts } from '../admission/tag-facts.ts'
import type { ClusterBuilds } from '../tags/cluster-builds.ts'
import { originalNamesIn } from '../tags/original-names.ts'
import type { TagSource } from '../tags/tag-source.ts'
import { nextHostOf } from './next-host.ts'
import { findInOtherRegistries, type OtherRegistriesOptions } from './other-registries.ts'
import type { SourceSelector } from './source-selector.ts'

/**
 * If a lookup takes longer than this, it is waiting for the registry. The node then begins to confirm an outage with its peers, without
 * waiting for the lookup's result.
 */
const headStartMs = 500
/** The longest wait for a decision, except in a confirmed outage. It is shorter than a worker's timeout. */
const decisionMs = 4_500

/** The counterparts of `TagServices` for new nodes. */
export interface NewNodeTags {
  /** It knows no earlier pull, and its checks reuse none. */
  readonly resolver: Pick<TagFacts, 'begin'>
  /** Whether an operator has declared the registry down. */
  readonly isDeclared: (registry: string) => boolean
  readonly hostsOf: RegistryClient['allHostsOf']
  readonly limitOf: UpstreamReach['limitOf']
}

export interface BootLookupOptions
  extends Omit<ReferencesOptions, 'tags' | 'tagSource'>,
    Pick<OtherRegistriesOptions, 'membership'> {
  readonly tags: { readonly builds: ClusterBuilds; readonly newNodes: NewNodeTags }
  readonly tagSource: Pick<TagSource, 'withoutHistory'>
  readonly selector: SourceSelector
  /** The peers that confirm an outage. Without them, a new node never gets a tag that needs a confirmed outage. */
  readonly witnesses?: Pick<OutageWitnesses, 'failsForAll'>
}

export function createBootLookup(options: BootLookupOptions) {
  const { catalog, access, selector, tagSource } = options
  const { builds, newNodes } = options.tags
  const originalsOf = originalNamesIn(catalog, options.tagRules)
  const { begin } = createReferences({
    ...options,
    tags: {
      builds,
      resolver: { begin: (name, request) => newNodes.resolver.begin(name, request), record() {} },
    },
    tagSource: { whyRegistry: (known) => tagSource.withoutHistory().whyRegistry(known) },
  })

  async function resolve(registry: string, query: LookupQuery): Promise<Resolved | Miss> {
    const reference = begin(registry, query)
    return (await reference.leftToUpstream()) ?? reference.resolve()
  }

  /** See `OutageWitnesses.failsForAll`. */
  async function isOutage(registry: string, { target }: LookupQuery, mode: OutageCheckMode) {
    const [repository] = originalsOf(registry, target.repository)
    if (target.kind !== 'tag' || repository === undefined) return false
    const [digest] = builds.held({ registry, repository, tag: target.tag })
    const image = digest && { registry, repository, reference: target.tag, digest }
    return image && options.witnesses?.failsForAll(image, decisionMs - headStartMs, mode)
  }

  /**
   * Resolves a name for a new node. This node's failure at the registry does not show that the new node would fail: the new node may
   * have a route or a quota that this node lacks, and its pods may have credentials. So if this node cannot check a tag, it serves the
   * cluster's build only if its peers fail too, or an operator has declared an outage. Unless its peers fail, it also waits no longer
   * than `decisionMs`.
   */
  async function resolveInTime(registry: string, query: LookupQuery): Promise<Resolved | Miss> {
    const resolving = resolve(registry, query)
    let resolved = await upTo(headStartMs, resolving)
    const early = resolved === undefined ? isOutage(registry, query, 'usual') : undefined
    resolved ??= await upTo(decisionMs - headStartMs, resolving)
    if (resolved === undefined && (await early)) resolved = await resolving
    if (resolved === undefined)
      return miss(registry, 'upstream-decides', `${registry} responds too slowly to this node`)
    if ('miss' in resolved || resolved.unchecked === undefined || newNodes.isDeclared(registry))
      return resolved
    // The early check reuses a token, so it may have missed a failure of the token service.
    if ((await early) ?? (await isOutage(registry, query, 'brief'))) return resolved
    return miss(
      registry,
      'upstream-decides',
      `the tag was not checked, and no outage of ${registry} is confirmed`,
    )
  }

  /** Finds the nodes that have the complete blob. A new node is never served from a download that is still running. */
  function findCopies(blob: BlobName, query: LookupQuery) {
    const { registry, repository, digest } = blob
    const { candidates, holders } = selector.candidatesFor(registry, digest, repository)
    if (catalog.hasLocal(registry, digest) && access.canServe(blob, query))
      return foundIn('store', blob, candidates, holders)
    if (candidates.length > 0) return foundIn('holders', blob, candidates, holders)
    const elsewhere = query.target.kind === 'digest' ? findInOtherRegistries(blob, options) : undefined
    return elsewhere ?? miss(registry, 'no-holder', `no usable node holds ${digest} of ${registry}`)
  }

  async function find(registry: string, query: LookupQuery): Promise<Found | Miss> {
    const resolved = await resolveInTime(registry, query)
    if ('miss' in resolved) return resolved
    const { digest, unchecked, head } = resolved
    const blob = { registry, repository: query.target.repository, digest }
    const found = await selector.withoutAvoided(blob, findCopies(blob, query), 'head')
    if (!found.found) return found
    return {
      ...found,
      ...(access.guards(registry) && found.source !== 'store' && { guarded: true }),
      ...(head !== undefined && { head }),
      ...(unchecked !== undefined && { unchecked }),
    }
  }

  /** @param named the request's registry, or the reason why this node does not mirror it */
  return async function lookUpForNewNode(named: string | Miss, query: LookupQuery): Promise<LookupAnswer> {
    const answer = typeof named === 'string' ? await find(named, query) : named
    if (answer.found || answer.registry === undefined) return answer
    const [registry, { repository }] = [answer.registry, query.target]
    const hosts = await newNodes.hostsOf(registry).catch(() => undefined)
    const isRewritten = originalsOf(registry, repository).join() !== repository
    const facts = { hosts, limit: newNodes.limitOf(registry), isRewritten }
    return { nextHost: nextHostOf(registry, query.head === true, facts), ...answer }
  }
}
