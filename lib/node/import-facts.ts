// Connects imports with the catalog and the member list.

import type { CatalogService } from '../core/cluster.ts'
import { isReachable, memberFeatures } from '../core/peer.ts'
import type { PeerId } from '../core/peer-id.ts'
import { type Build, sourceOf } from '../import/desired/entries.ts'
import { type ImportCluster, type Mark, markText } from '../import/desired/reconcile.ts'
import type { PeerNetwork } from './peer-network-parts.ts'

export const catalogMark = (mark: Mark) => ({ ...sourceOf(mark.build), text: markText(mark) })

/** The live nodes that have a build's manifest. A peer that has pulled another platform counts too. */
function holdersOf(catalog: CatalogService, build: Build): readonly PeerId[] {
  const { registry, digest } = sourceOf(build)
  return catalog.completeHolders(registry, digest, [digest]) ?? []
}

export function clusterFacts({ catalog, membership }: PeerNetwork): ImportCluster {
  const self = membership.self().record
  const others = membership.members().filter((member) => !member.self)
  const peers = others.flatMap(({ state, record }) => (isReachable(state) ? record : []))
  const live = new Set([self, ...peers].map(({ name }) => name))
  const recordsOf = (ids: readonly PeerId[]) => ids.flatMap((peerId) => membership.get(peerId)?.record ?? [])
  // During an upgrade, some nodes announce no pins, so each of their copies counts as one.
  const silent = new Set(
    peers.flatMap(({ peerId, features = 0 }) =>
      features & memberFeatures.imports && catalog.carriesGrants() ? [] : peerId,
    ),
  )
  return {
    self,
    peers,
    // A reinstalled node has the same name and a new identity.
    hasAbsentNodes: others.some(({ record }) => !live.has(record.name)),
    holders: (build) => recordsOf(holdersOf(catalog, build)).map(({ name }) => name),
    marked(mark) {
      const presumed = mark.kind === 'pinned' && silent.size > 0 ? holdersOf(catalog, mark.build) : []
      const ids = new Set([
        ...catalog.markedPeers(catalogMark(mark)),
        ...presumed.filter((id) => silent.has(id)),
      ])
      return recordsOf([...ids])
    },
    isDamaged: ({ digest }) => catalog.lacksParts(digest),
  }
}

/** Returns a catalog in which an imported name has its declared digest, whatever peers announce, while any live node has that build. */
export function withImportedTags(
  catalog: CatalogService,
  buildOf: (name: string) => Build | undefined,
): CatalogService {
  return {
    ...catalog,
    findTag(registry, repository, tag) {
      const build = buildOf(`${registry}/${repository}:${tag}`)
      const holders = build === undefined ? 0 : holdersOf(catalog, build).length
      if (build === undefined || holders === 0) return catalog.findTag(registry, repository, tag)
      return { state: 'agreed', digest: build.digest, holders, isImport: true }
    },
  }
}
