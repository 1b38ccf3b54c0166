import type { TypeOf } from './api/shape.ts'
import type { registrySummary } from './api/store.ts'
import type { Changed } from './changes.ts'
import type { StoreChange } from './content-store.ts'
import { type Digest, isDigest } from './digest.ts'
import type { BlobName } from './lookup.ts'
import type { Endpoint, Member, MemberChange } from './peer.ts'
import type { PeerId } from './peer-id.ts'
import type { Service } from './ports.ts'
import { isProbeName } from './probe-name.ts'

/** The registries that this node mirrors: the keys of `mirrors:` in registries.yaml. */
export interface MirrorSet {
  /** Canonical registry hosts, sorted. */
  readonly names: readonly string[]
  /** `"*"` is a key: every registry that is seen, here or on a peer, is mirrored. */
  readonly wildcard: boolean
}

export const noMirrors: MirrorSet = { names: [], wildcard: false }

/**
 * Whether a registry can be shared. A localhost registry cannot, because its name refers to a different one on each
 * node.
 */
export function isShareable(registry: string): boolean {
  return !/^(?:localhost|127\.\d+\.\d+\.\d+|\[::1\])(?::\d+)?$/.test(registry) && !isProbeName(registry)
}

export function isMirrored(mirrors: MirrorSet, registry: string): boolean {
  return mirrors.names.includes(registry) || (mirrors.wildcard && isShareable(registry))
}

/** An observation about a peer. It triggers probes, but never changes a member's state by itself. */
export type PeerHint = 'refused' | 'closed' | 'stalled' | 'answered'

/** The interface of SWIM membership. */
export interface MembershipService extends Service {
  self(): Member
  /** All known members, including this node and recently departed ones. */
  members(): readonly Member[]
  get(peerId: PeerId): Member | undefined
  /** The registries that a member mirrors, where known. */
  registriesOf(peerId: PeerId): readonly string[] | undefined
  onChange(listener: (change: MemberChange) => void): () => void
  hint(peerId: PeerId, hint: PeerHint): void
  /** Signs and announces a new record with these mirrored registries. */
  setRegistries(registries: readonly string[]): void
  /** Announces this node's departure. */
  leave(): Promise<void>
}

/**
 * Whether a node's inventory is used: it is `down` while the node is dead or stalled, and `removed` after the grace
 * period.
 */
export type OriginState = 'live' | 'down' | 'removed'

export interface HolderSample {
  /** The number of live holders, excluding this node. */
  readonly holders: number
  /** A random sample, up to the requested limit. */
  readonly peers: readonly PeerId[]
}

export type TagLookup =
  /** `isImport`: the operator has declared the digest. */
  | { readonly state: 'agreed'; readonly digest: Digest; readonly holders: number; readonly isImport?: true }
  | { readonly state: 'disputed'; readonly sides: readonly { digest: Digest; holders: number }[] }
  | { readonly state: 'unknown' }

/** The digests that live nodes hold under a tag. */
export function digestsOf(found: TagLookup): readonly Digest[] {
  if (found.state === 'unknown') return []
  return found.state === 'agreed' ? [found.digest] : found.sides.map(({ digest }) => digest)
}

export interface TagName {
  readonly registry: string
  readonly repository: string
  readonly tag: string
}

/**
 * - `served`: the registry served the build under the tag.
 * - `imported`, `built`: an operator put it on the node. Only Starling's own imports are announced as `imported`.
 * - `copied`: an import without precedence over the registry: it is another tool's, was preloaded, or was pulled from a peer.
 * - `found`: it reached the node without Starling.
 * - `public`: an addition to another note. The registry served it anonymously, which no grant records without `private`.
 */
export const tagNoteKinds = ['served', 'imported', 'built', 'copied', 'found', 'public'] as const

/** A node's statement about where a tag's build came from. See lib/mirror/tags/tag-notes.ts. */
export interface TagNote {
  readonly kind: (typeof tagNoteKinds)[number]
  readonly digest: Digest
  /** Orders the notes on one tag. 0 if the time is unknown. */
  readonly sequence: number
}

/** One registry, as `starling status` shows it. */
export interface RegistrySummary extends TypeOf<typeof registrySummary> {}

/** An image name, its digest and their holders. */
export interface CatalogTag {
  readonly registry: string
  readonly repository: string
  /** Empty for an image that is named only by its digest. */
  readonly tag: string
  readonly digest: Digest
  readonly holders: readonly PeerId[]
  /** Peers do not resolve this name, because it is a digest or an unshared `latest`. */
  readonly listedOnly?: true
}

/** Returns `registry/repository:tag`, or `registry/repository@sha256:…` without a tag. */
export function nameOfImage({ registry, repository, tag, digest }: Omit<CatalogTag, 'holders'>): string {
  return `${registry}/${repository}${tag === '' ? `@${digest}` : `:${tag}`}`
}

/** The context in which the local client requested a blob. */
export interface Expectation {
  /** The image is excluded. */
  readonly isExcluded?: boolean
  /** Set for a download from a registry that has private images. */
  readonly repository?: string | undefined
}

/** The registry has `served` an image anonymously, the node has `built` it, or its import is `confirmed` or `presumed`. */
export type GrantKind = 'served' | 'confirmed' | 'built' | 'presumed'

/** A holder's statement about one manifest under one repository. See lib/mirror/access/grants.ts. */
export interface Grant extends BlobName {
  readonly kind: GrantKind
}

/** A node's statement about itself and one repository. See lib/cluster/catalog/replica/marks.ts. */
export interface CatalogMark extends Omit<BlobName, 'digest'> {
  readonly text: string
  /** An integer below 2^48. Only `markValues` finds such a mark. */
  readonly value?: number
}

/** Where this node has obtained a blob, or is obtaining it. */
export interface LocalOrigin {
  /** The repositories of the registry in the stored blob's source labels. */
  readonly labelled: readonly string[]
  /**
   * The local images of the registry that contain the stored blob. `isSource` is false if the labels of the manifest that is, or
   * lists, the blob name only other repositories.
   */
  readonly heldIn: readonly (BlobName & { readonly isSource: boolean })[]
  /** The blob's role in each stored manifest. */
  readonly roles: readonly ('layer' | 'other')[]
  /** Every repository, of any registry, from which containerd has requested the blob since it was last stored. */
  readonly requestedFrom: readonly Omit<BlobName, 'digest'>[]
}

/** The replicated catalog. Lookups read local memory and never wait. */
export interface CatalogService extends Service {
  applyStoreChange(change: StoreChange): Promise<void>
  /** Call when a damaged blob is withdrawn or restored. */
  reconsider(digest: Digest): void
  setMirrors(mirrors: MirrorSet): void
  /** @param registries the member's mirrored registries, which a wildcard on this node then includes */
  setOriginState(origin: PeerId, state: OriginState, registries?: readonly string[]): void
  /** Schedules a synchronization, because messages may have been lost with the connection. */
  connectionLost(peer: PeerId): void
  /** The registries that are joined now; with a wildcard they grow. */
  registries(): readonly string[]
  /** Up to 1,000 registries that the wildcard skips because it has reached its limit. */
  leftOut(): readonly string[]
  onRegistriesChanged(listener: (registries: readonly string[]) => void): () => void
  /** Subscribes to changes of any node's digests or tags. The listener gets the repositories of the changed names, grants, notes and marks. */
  onChanged(listener: (registry: string, repositories: Changed) => void): () => void
  findHolders(registry: string, digest: Digest, limit: number): HolderSample
  findTag(registry: string, repository: string, tag: string): TagLookup
  /** The digests that nodes hold as `latest` without sharing that tag. Only `resolveTags: current` resolves pulls with them. */
  findLatest(registry: string, repository: string): TagLookup
  /** The digests that live nodes have under any name in a repository. */
  builds(registry: string, repository: string): readonly Digest[]
  /** The live nodes that have a tag, grouped by its digest. It includes a `latest` that is not shared. */
  tagHolders(
    registry: string,
    repository: string,
    tag: string,
  ): readonly Pick<CatalogTag, 'digest' | 'holders'>[]
  hasLocal(registry: string, digest: Digest): boolean
  /** Does this node's store have a blob, offered or not? */
  hasBlob(digest: Digest): boolean
  /** Whether this node has synchronized the registry's catalog with a peer since joining. */
  hasCompared(registry: string): boolean
  /** The repositories of a registry for which this node has a digest, or is getting it. */
  localRepositories(registry: string, digest: Digest): readonly string[]
  localOrigin(registry: string, digest: Digest): LocalOrigin
  /** Replaces one group of this node's grants. An image has at most one kind besides `served`. */
  setGrants(grants: readonly Grant[], group: string): void
  /** The kinds of grant that live peers announce for an image. */
  peerGrants(image: BlobName): readonly GrantKind[]
  /** Replaces one group of this node's marks, such as a service's. */
  setMarks(marks: readonly CatalogMark[], group: string): void
  /** The other live nodes that announce a mark. */
  markedPeers(mark: CatalogMark): readonly PeerId[]
  /** Searches a repository's marks that have a value. The result finds the live nodes that announce a text, including this one. */
  markValues(
    registry: string,
    repository: string,
  ): (text: string) => readonly { readonly peerId: PeerId; readonly value: number }[]
  /** Replaces one group of this node's tag notes. */
  setTagNotes(notes: readonly (TagName & TagNote)[], group: string): void
  /** The notes of the other live nodes on these builds of a tag. */
  peerTagNotes(name: TagName, digests: readonly Digest[]): readonly TagNote[]
  /** Whether no platform of an image is complete and undamaged in this node's store. */
  lacksParts(target: Digest): boolean
  /** The digest itself and the local manifests and indexes that lead to it. */
  localAncestors(digest: Digest): readonly Digest[]
  /**
   * Attributes a blob that is about to appear in the store to the registry from which the local client requested it.
   */
  expect(registry: string, digest: Digest, wanted?: Expectation): void
  /** The one registry that knows the repository; undefined for none, `ambiguous` for several. */
  registryOf(repository: string): string | 'ambiguous' | undefined
  /** Sorted by code unit. */
  repositories(registry: string): readonly string[]
  tags(registry: string, repository: string): readonly string[]
  /** Every image name on a live node, and on `included` even if it is down; sorted. Holders are always live. */
  allTags(included?: PeerId): readonly CatalogTag[]
  /** Like `allTags`, but lazy, so that the caller can yield during a long list. It can be limited to one registry. */
  eachTag(registry?: string): Iterable<CatalogTag>
  /** The names that an absent node held, and that no live node has. They outlast the removal of its inventory. */
  lostTags(origin: PeerId): readonly CatalogTag[]
  /** The live names of the repositories that pass a test, with each repository's real tags first. It is lazy, like `eachTag`. */
  findNames(isSelected: (name: Pick<BlobName, 'repository'>) => boolean): Iterable<CatalogTag>
  summaries(): readonly RegistrySummary[]
  /** Number of digests that an origin announces, over all registries. */
  digestCountOf(origin: PeerId): number
  /**
   * The live nodes that hold every blob of an image, for a platform that this node also has. Undefined if this node
   * lacks the manifest.
   * @param parts the image's blobs, if the caller has read its manifests
   */
  completeHolders(registry: string, target: Digest, parts?: readonly Digest[]): readonly PeerId[] | undefined
  /** The digests that only this peer holds, by registry. */
  soleDigests(holder: PeerId): Iterable<{ readonly registry: string; readonly digest: Digest }>
}

/** A connection between two nodes, as the network adapter sees it. */
export interface ClusterConnection {
  readonly peerId: PeerId
  readonly direction: 'inbound' | 'outbound'
  readonly remote: Endpoint | undefined
}

/** Manages libp2p connections. Every connection is fully authenticated. */
export interface PeerConnector {
  /**
   * Dials an address whose PeerId is unknown.
   * @param onReached called after the TCP handshake; authentication can take seconds on an overloaded host
   * @throws StarlingError PEER_UNREACHABLE, ATTESTATION_REFUSED
   */
  connect(endpoint: Endpoint, timeoutMs: number, onReached?: () => void): Promise<PeerId>
  /** Dials a known peer at its addresses. @throws StarlingError PEER_UNREACHABLE, ATTESTATION_REFUSED */
  connectPeer(peerId: PeerId, endpoints: readonly Endpoint[], timeoutMs: number): Promise<void>
  /** Supplies the addresses that `PeerRpc` and `connectPeer` use by default. */
  setAddressBook(addressesOf: (peerId: PeerId) => readonly Endpoint[]): void
  /** Closes a peer's connections that have at least the given age, or all of them by default. */
  disconnect(peerId: PeerId, minAgeMs?: number): Promise<void>
  connections(): readonly ClusterConnection[]
  onConnection(listener: (peerId: PeerId, state: 'open' | 'closed') => void): () => void
}

/** Whether one live node holds every part of an image. A node that has the image only under another tag may refuse its layers. */
export function hasCompleteHolder(
  catalog: Pick<CatalogService, 'completeHolders' | 'tagHolders'>,
  { registry, repository, reference, digest }: BlobName & { readonly reference: string },
  parts: readonly Digest[],
): boolean {
  const complete = catalog.completeHolders(registry, digest, parts) ?? []
  if (isDigest(reference)) return complete.length > 0
  const named = new Set(catalog.tagHolders(registry, repository, reference).flatMap(({ holders }) => holders))
  return complete.some((peerId) => named.has(peerId))
}

/** Whether this node or a peer holds the blob. */
export function isInCluster(
  catalog: Pick<CatalogService, 'hasLocal' | 'findHolders'>,
  registry: string,
  digest: Digest,
): boolean {
  return catalog.hasLocal(registry, digest) || catalog.findHolders(registry, digest, 1).holders > 0
}

/** Like `isInCluster`, but a peer in quarantine does not count. */
export function isUsablyHeld(
  catalog: Pick<CatalogService, 'hasLocal' | 'findHolders'>,
  quarantine: { has(peerId: PeerId): boolean; size(): number },
  registry: string,
  digest: Digest,
): boolean {
  if (catalog.hasLocal(registry, digest)) return true
  const { peers } = catalog.findHolders(registry, digest, quarantine.size() + 1)
  return peers.some((peerId) => !quarantine.has(peerId))
}
