import {
  type CatalogService,
  type CatalogTag,
  isInCluster,
  isMirrored,
  type MembershipService,
  type MirrorSet,
  nameOfImage,
  type PeerConnector,
} from '../../base/core/cluster.ts'
import { type Digest, isDigest, parseDigest } from '../../base/core/digest.ts'
import type { ImageView, PeerView, WhereCode, WhereView } from '../../base/core/ops-view.ts'
import { formatEndpoint, isReachable, type Member } from '../../base/core/peer.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import {
  formatReference,
  parseReference,
  type Reference,
  tryParseReference,
} from '../../base/core/reference.ts'
import { someOf } from '../../base/core/some-of.ts'
import { buildMark, runningMark, unkeptMark } from '../../images/keep/plan/cluster.ts'
import type { FlightsService } from '../../mirror/flights/service.ts'
import { flightsByNode } from '../../mirror/flights/views.ts'
import type { QuarantineService } from '../../mirror/routing/quarantine/service.ts'
import { quarantineView } from '../../mirror/routing/quarantine/view.ts'
import type { MachineTags } from '../../mirror/tags/machine-tags.ts'
import type { PeerNetwork } from '../../mirror/wiring/peer-network-parts.ts'

/** The running parts that the views read. */
export interface ViewSources {
  readonly membership: MembershipService
  readonly catalog: CatalogService
  /** If absent, tags are resolved without regard to the platform. */
  readonly machineTags?: Pick<MachineTags, 'known'>
  readonly tags?: Pick<PeerNetwork['tags'], 'builds'>
  readonly connector: PeerConnector
  readonly quarantine?: Pick<QuarantineService, 'current' | 'has'>
  readonly avoidedOf?: PeerNetwork['avoidedOf']
  readonly flights?: Pick<FlightsService, 'views'>
  /** Whether bootstrap peers or a server are configured. */
  readonly expectsOthers?: boolean
  /** Identifies mirrored registries that have no catalog yet. */
  readonly mirrors?: MirrorSet
}

/** Holders shown for one digest; the count in the verdict is exact. */
const maxShownHolders = 1000

export function peerViews(sources: ViewSources): PeerView[] {
  return sources.membership
    .members()
    .map(peerViewer(sources))
    .sort((a, b) => compare(a.name, b.name) || compare(a.peerId, b.peerId))
}

/** Returns a function that builds member views from one snapshot of the node's state. */
export function peerViewer(sources: ViewSources): (member: Member) => PeerView {
  const kept = new Map((sources.quarantine?.current() ?? []).map((one) => [one.peerId, quarantineView(one)]))
  const flights = flightsByNode(sources.membership.self().record.name, sources.flights?.views() ?? [])
  const connected = new Set(sources.connector.connections().map((connection) => connection.peerId))
  return (member) => {
    const quarantine = kept.get(member.record.peerId)
    const avoided = quarantine === undefined ? sources.avoidedOf?.(member.record.peerId) : undefined
    const inFlight = flights.get(member.record.name)
    return {
      ...peerView(member, sources, connected),
      ...(quarantine === undefined ? {} : { quarantine }),
      ...(avoided === undefined ? {} : { avoided }),
      ...(inFlight === undefined ? {} : { flights: inFlight }),
    }
  }
}

function peerView(member: Member, sources: ViewSources, connected: ReadonlySet<PeerId>): PeerView {
  const { record } = member
  return {
    name: record.name,
    peerId: record.peerId,
    self: member.self,
    state: member.state,
    incarnation: member.incarnation,
    since: new Date(member.sinceMs).toISOString(),
    addresses: record.p2p.map(formatEndpoint),
    registryPort: record.registryPort,
    zone: record.zone,
    role: record.role,
    version: record.version,
    registries: sources.membership.registriesOf(record.peerId) ?? [],
    registriesCount: record.registriesCount,
    digests: sources.catalog.digestCountOf(record.peerId),
    rttMs: member.rttMs === undefined ? null : Math.round(member.rttMs * 100) / 100,
    connected: member.self || connected.has(record.peerId),
  }
}

export function imageViews(sources: ViewSources): ImageView[] {
  return sources.catalog.allTags().map((entry) => imageView(entry, sources))
}

/** @param maxNames the limit on holder names; by default, all are listed */
export function imageView(
  entry: CatalogTag,
  { membership, catalog }: ViewSources,
  maxNames?: number,
): ImageView {
  const { registry, repository, tag, digest, holders } = entry
  const whole = catalog.completeHolders(registry, digest)
  const mark = buildMark(entry)
  const marked = catalog.markValues(registry, mark.repository)
  const keepers = marked(mark.text)
  const lastUsedMs = Math.max(0, ...keepers.map(({ value }) => value))
  return {
    reference: nameOfImage(entry),
    registry,
    repository,
    tag,
    digest,
    local: holders.includes(membership.self().record.peerId),
    holders: namesOf(holders.slice(0, maxNames), membership),
    holdersCount: holders.length,
    whole: whole === undefined ? null : namesOf(whole.slice(0, maxNames), membership),
    wholeCount: whole?.length ?? null,
    ...((lastUsedMs > 0 || marked(unkeptMark(entry).text).length > 0) && { inUse: true }),
    ...(marked(runningMark({ registry, repository, digest, path: [] }).text).length > 0 && { running: true }),
    ...(keepers.length > 0 && {
      kept: {
        by: namesOf([...new Set(keepers.map(({ peerId }) => peerId))], membership),
        lastUsedAt: lastUsedMs === 0 ? null : new Date(lastUsedMs).toISOString(),
      },
    }),
  }
}

function namesOf(peers: readonly PeerId[], membership: MembershipService): string[] {
  return peers.map((peerId) => membership.get(peerId)?.record.name ?? peerId).sort(compare)
}

/** Whether any live node, including this one, holds the image with this full reference. */
export function isOffered(name: string, { catalog, tags }: Pick<PeerNetwork, 'catalog' | 'tags'>): boolean {
  const reference = tryParseReference(name)
  if (reference === undefined) return false
  const { registry, repository, tag = 'latest' } = reference
  const digest = reference.digest ?? tags.builds.known({ registry, repository, tag }).digest
  if (digest === undefined) return false
  return isInCluster(catalog, registry, digest)
}

/** Lists the holders of a digest or image, and where a pull on this node would get it. */
export function whereView(query: string, sources: ViewSources | undefined): WhereView {
  if (sources === undefined) {
    const digest = isDigest(query) ? query : (parseReference(query).digest ?? null)
    const verdict = 'this node shares nothing: containerd pulls directly from the registry'
    return unresolved(query, { code: 'not-sharing', verdict }, [], digest)
  }
  if (isDigest(query) || /^[a-z0-9]+:[0-9a-f]{32,}$/i.test(query)) {
    const digest = parseDigest(query)
    const holders = sources.catalog.registries().flatMap((registry) => holdersOf(registry, digest, sources))
    const conclusion = conclusionOf(holders, digest, sources.catalog.registries(), sources)
    return { query, digest, ...conclusion, holders, whole: null, disputed: [] }
  }
  return whereReference(query, parseReference(query), sources)
}

function whereReference(query: string, reference: Reference, sources: ViewSources): WhereView {
  const { registry, repository } = reference
  if (!sources.catalog.registries().includes(registry)) {
    if (sources.mirrors !== undefined && isMirrored(sources.mirrors, registry)) {
      const verdict = `no live node has an image of ${registry}: containerd falls back to the registry`
      return unresolved(query, { code: 'nobody', verdict }, [], reference.digest)
    }
    const verdict = `${registry} is not mirrored on this node: containerd pulls from it directly`
    return unresolved(query, { code: 'not-mirrored', verdict }, [], reference.digest)
  }
  if (reference.digest !== undefined) return whereDigest(query, registry, reference.digest, sources)
  const tag = reference.tag ?? 'latest'
  const found =
    sources.machineTags?.known({ registry, repository, tag }) ??
    sources.catalog.findTag(registry, repository, tag)
  if (found.state === 'agreed')
    return { ...whereDigest(query, registry, found.digest, sources), tagHolders: found.holders }
  const name = formatReference({ ...reference, tag })
  const latest = tag === 'latest' && found.state === 'unknown' && whereLatest(query, reference, sources)
  if (latest) return latest
  if (found.state === 'unknown') {
    const noHolders = {
      code: 'nobody',
      verdict: `no live node announces ${name}: containerd falls back to the registry`,
    } as const
    return unresolved(query, waitsForCatalog([registry], sources) ?? noHolders)
  }
  if (found.state === 'foreign') {
    const pulled = sources.tags?.builds.known({ registry, repository, tag }).digest
    if (pulled !== undefined) return whereDigest(query, registry, pulled, sources)
    return unresolved(query, {
      code: 'nobody',
      verdict: `${found.detail}; containerd falls back to the registry`,
    })
  }
  const verdict = `live nodes disagree on ${name}: containerd falls back to the registry`
  return unresolved(query, { code: 'disputed', verdict }, found.sides)
}

/** Returns undefined if no node holds the repository's `latest`. Peers serve its content, but do not resolve it. */
function whereLatest(query: string, { registry, repository }: Reference, sources: ViewSources) {
  const found = sources.catalog.findLatest(registry, repository)
  if (found.state === 'unknown') return undefined
  const resolved = `the registry resolves ${registry}/${repository}:latest`
  if (found.state === 'disputed') {
    const verdict = `${resolved}; nodes hold ${found.sides.length} different images under that name`
    return unresolved(query, { code: 'disputed', verdict }, found.sides)
  }
  const where = whereDigest(query, registry, found.digest, sources)
  return { ...where, verdict: `${resolved}; unless the tag has moved: ${where.verdict}` }
}

interface WhereConclusion {
  readonly code: WhereCode
  readonly verdict: string
}

/** Returns a conclusion if the node expects peers but has not synchronized its catalog with one yet. */
function waitsForCatalog(registries: readonly string[], sources: ViewSources): WhereConclusion | undefined {
  const { catalog, membership, expectsOthers = false } = sources
  if (registries.length > 0 && registries.some((registry) => catalog.hasCompared(registry))) return undefined
  if (!expectsOthers && !membership.members().some(({ self, state }) => !self && isReachable(state)))
    return undefined
  const verdict =
    'not known yet: this node has not loaded the catalog from a peer; containerd falls back to the registry'
  return { code: 'unknown-yet', verdict }
}

function unresolved(
  query: string,
  conclusion: WhereConclusion,
  disputed: WhereView['disputed'] = [],
  digest: Digest | null = null,
): WhereView {
  return { query, digest, ...conclusion, holders: [], whole: null, disputed }
}

function whereDigest(query: string, registry: string, digest: Digest, sources: ViewSources): WhereView {
  const holders = holdersOf(registry, digest, sources)
  const complete = sources.catalog.completeHolders(registry, digest)
  const whole = complete === undefined ? null : namesOf(complete, sources.membership)
  return {
    query,
    digest,
    ...conclusionOf(holders, digest, [registry], sources),
    holders,
    whole,
    disputed: [],
  }
}

function holdersOf(registry: string, digest: Digest, sources: ViewSources): WhereView['holders'][number][] {
  const { membership, catalog } = sources
  const self = membership.self()
  const members = catalog
    .findHolders(registry, digest, maxShownHolders)
    .peers.flatMap((peerId) => membership.get(peerId) ?? [])
  const all = catalog.hasLocal(registry, digest) ? [self, ...members] : members
  return all
    .map(({ record, endpoints: [endpoint = record.p2p[0]], state, self: isSelf }) => ({
      registry,
      name: record.name,
      peerId: record.peerId,
      state,
      self: isSelf,
      zone: record.zone,
      address:
        endpoint === undefined ? '' : formatEndpoint({ host: endpoint.host, port: record.registryPort }),
    }))
    .sort((a, b) => Number(b.self) - Number(a.self) || compare(a.name, b.name))
}

function conclusionOf(
  holders: WhereView['holders'],
  digest: string,
  registries: readonly string[],
  sources: ViewSources,
): WhereConclusion {
  const { quarantine } = sources
  const live = holders.filter((holder) => !holder.self && isReachable(holder.state as Member['state']))
  const others = live.filter(({ peerId }) => quarantine?.has(peerId as PeerId) !== true)
  const names = [...new Set(others.map((holder) => holder.name))]
  const shown = someOf(names, 3)
  if (holders.some((holder) => holder.self)) {
    const verdict = names.length === 0 ? 'held here and nowhere else' : `held here, and by ${shown}`
    return { code: 'here', verdict }
  }
  if (names.length > 0) {
    return {
      code: 'peers',
      verdict: `a pull here comes from ${names.length === 1 ? shown : `one of ${shown}`}`,
    }
  }
  if (live.length > 0) {
    return {
      code: 'quarantined',
      verdict: `only nodes in quarantine hold ${digest}: containerd falls back to the registry`,
    }
  }
  const noHolders = {
    code: 'nobody',
    verdict: `no live node holds ${digest}: containerd falls back to the registry`,
  } as const
  return waitsForCatalog(registries, sources) ?? noHolders
}

function compare(a: string, b: string): number {
  return a < b ? -1 : a > b ? 1 : 0
}
