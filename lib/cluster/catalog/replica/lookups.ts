import type { GrantKind, HolderSample, TagLookup } from '../../../base/core/cluster.ts'
import type { Digest } from '../../../base/core/digest.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import type { Rng } from '../../../base/core/ports.ts'
import type { TagPair } from './elements.ts'
import { grantTags, isGrantTag, isReserved, reservedTags } from './listed-names.ts'
import type { ReplicaState } from './replica-state.ts'

const keyBuffer = Buffer.alloc(32)

function idOf(state: ReplicaState, digest: Digest): number {
  keyBuffer.write(digest.slice(7), 'hex')
  return state.digests.table.find(keyBuffer)
}

export const noHolders: HolderSample = { holders: 0, peers: [] }

/** Counts the live peers that hold a digest, and samples up to `limit` of them. */
export function findHolders(state: ReplicaState, digest: Digest, limit: number, rng: Rng): HolderSample {
  const id = idOf(state, digest)
  if (id < 0) return noHolders
  const { origins, digests } = state
  const holders = digests.postings.countIn(id, origins.othersMask)
  if (holders === 0) return noHolders
  const peers = digests.postings
    .sample(id, origins.othersMask, holders, limit, rng)
    .map((index) => origins.at(index).peerId)
  return { holders, peers }
}

/** Every live node that holds a digest, this one included. */
export function* liveHolders(state: ReplicaState, digest: Digest): Generator<PeerId> {
  const id = idOf(state, digest)
  if (id < 0) return
  for (const index of state.digests.postings.holders(id)) {
    const origin = state.origins.at(index)
    if (origin.live) yield origin.peerId
  }
}

/** Resolves a tag from the announcements of all live nodes, including this one. */
export function findTag(state: ReplicaState, repository: string, tag: string): TagLookup {
  return isReserved(tag) ? { state: 'unknown' } : findPairs(state, repository, tag)
}

/** Finds the digests that live nodes hold as `latest` without sharing that tag. */
export function findLatest(state: ReplicaState, repository: string): TagLookup {
  return findPairs(state, repository, reservedTags.latest)
}

/** The kinds of grant that live peers announce for a manifest. */
export function findGrants({ tags, origins }: ReplicaState, repository: string, digest: Digest): GrantKind[] {
  const [served, confirmed, presumed] = [grantTags.served, grantTags.confirmed, grantTags.presumed].map(
    (tag) => {
      const [id] = tags.withPrefix(repository, tag, digest)
      return id !== undefined && tags.postings.countIn(id, origins.othersMask) > 0 ? id : undefined
    },
  )
  const kinds: GrantKind[] = served === undefined ? [] : ['served']
  if (confirmed === undefined) return presumed === undefined ? kinds : [...kinds, 'presumed']
  if (presumed === undefined) return [...kinds, 'confirmed']
  // See `tagsOfGrant`.
  const importers = new Set(tags.postings.holders(confirmed)).difference(
    new Set(tags.postings.holders(presumed)),
  )
  const isImported = importers
    .values()
    .some((index) => origins.at(index).live && index !== origins.self.index)
  return [...kinds, isImported ? 'confirmed' : 'built']
}

/** Implements `CatalogService.tagHolders`. */
export function tagHolders(
  { tags, origins }: ReplicaState,
  repository: string,
  tag: string,
): { digest: Digest; holders: PeerId[] }[] {
  return (tag === 'latest' ? [tag, reservedTags.latest] : [tag])
    .flatMap((announced) => tags.named(repository, announced))
    .map((id) => ({
      digest: tags.digest(id),
      holders: [...tags.postings.holders(id)]
        .map((index) => origins.at(index))
        .flatMap(({ live, peerId }) => (live ? [peerId] : [])),
    }))
    .filter(({ holders }) => holders.length > 0)
    .sort((a, b) => (a.digest < b.digest ? -1 : 1))
}

function findPairs(state: ReplicaState, repository: string, tag: string): TagLookup {
  const sides: { digest: Digest; holders: number }[] = []
  for (const id of state.tags.named(repository, tag)) {
    const holders = state.tags.postings.countIn(id, state.origins.liveMask)
    if (holders > 0) sides.push({ digest: state.tags.digest(id), holders })
  }
  const [first] = sides
  if (first === undefined) return { state: 'unknown' }
  if (sides.length === 1) return { state: 'agreed', ...first }
  sides.sort((a, b) => b.holders - a.holders || (a.digest < b.digest ? -1 : 1))
  return { state: 'disputed', sides }
}

/** The tags of a repository that some live node announces, sorted. */
export function liveTags(state: ReplicaState, repository: string): string[] {
  const tags: string[] = []
  for (const tag of state.tags.tagsOf(repository)) {
    if (findTag(state, repository, tag).state !== 'unknown') tags.push(tag)
  }
  return tags.sort()
}

/** The names of a repository that some live node announces. */
export function liveNames({ tags, origins }: ReplicaState, repository: string): TagPair[] {
  return [...tags.tagsOf(repository)]
    .flatMap((tag) => (isGrantTag(tag) ? [] : tags.named(repository, tag)))
    .filter((id) => tags.postings.countIn(id, origins.liveMask) > 0)
    .map((id) => tags.pair(id))
}

export function hasLiveTag(state: ReplicaState, repository: string): boolean {
  for (const tag of state.tags.tagsOf(repository)) {
    if (findTag(state, repository, tag).state !== 'unknown') return true
  }
  return false
}

/** The repositories with a tag that some live node announces, sorted. */
export function liveRepositories(state: ReplicaState): string[] {
  return [...state.tags.repositories()].filter((repository) => hasLiveTag(state, repository)).sort()
}

/**
 * Yields every pair that a live node announces, sorted by `repository:tag@digest`. A repository's pairs with a reserved
 * tag come last, and only if no other pair names the same image.
 * @param included a node whose pairs count even if it is down
 */
export function* livePairs(state: ReplicaState, included?: PeerId): Generator<TagPair> {
  const lost = lostIds(state, 'tags')
  if (included !== undefined) for (const id of state.origins.get(included)?.sets.tags ?? []) lost.delete(id)
  const announced = (repository: string, tag: string): TagPair[] => {
    const sides: TagPair[] = []
    for (const id of state.tags.named(repository, tag)) {
      if (state.tags.postings.count(id) > 0 && !lost.has(id)) sides.push(state.tags.pair(id))
    }
    return sides
  }
  for (const repository of sortedBefore(state.tags.repositories(), ':')) {
    const named = new Set<Digest>()
    for (const tag of sortedBefore(state.tags.tagsOf(repository), '@')) {
      if (isReserved(tag)) continue
      for (const pair of announced(repository, tag).sort(byDigest)) {
        named.add(pair.digest)
        yield pair
      }
    }
    const latest = new Set(announced(repository, 'latest').map(({ digest }) => digest))
    for (const [tag, seen] of [
      [reservedTags.latest, latest],
      [reservedTags.digest, named],
    ] as const) {
      for (const pair of announced(repository, tag).sort(byDigest)) {
        if (seen.has(pair.digest)) continue
        seen.add(pair.digest)
        named.add(pair.digest)
        yield pair
      }
    }
  }
}

/** Implements `CatalogService.findNames`. */
export function* findNames(
  state: ReplicaState,
  isSelected: (name: Pick<TagPair, 'repository'>) => boolean,
): Generator<TagPair> {
  const rankOf = ({ tag }: TagPair) => Number(isReserved(tag)) + Number(tag === reservedTags.digest)
  for (const repository of state.tags.repositories())
    if (isSelected({ repository }))
      yield* liveNames(state, repository).sort((a, b) => rankOf(a) - rankOf(b) || (a.tag < b.tag ? -1 : 1))
}

function byDigest(a: TagPair, b: TagPair): number {
  return a.digest < b.digest ? -1 : 1
}

/** Sorts names as if each were followed by the separator `end`. */
function sortedBefore(names: Iterable<string>, end: string): string[] {
  const list = [...names]
  if (list.length < 2) return list
  return list
    .map((name) => name + end)
    .sort()
    .map((name) => name.slice(0, -1))
}

/** Distinct digests that some live node holds. */
export function liveDigestCount(state: ReplicaState): number {
  return state.digests.table.size - lostIds(state, 'digests').size
}

/**
 * Returns the elements held only by nodes that are down. Scanning those few nodes is faster than scanning the live
 * ones.
 */
function lostIds(state: ReplicaState, kind: 'digests' | 'tags'): Set<number> {
  const lost = new Set<number>()
  for (const origin of state.origins.all()) {
    if (origin.live) continue
    for (const id of origin.sets[kind]) {
      if (state[kind].postings.countIn(id, state.origins.liveMask) === 0) lost.add(id)
    }
  }
  return lost
}
