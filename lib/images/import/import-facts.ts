// Connects imports with the catalog and the member list.

import { type Build, sourceOf } from '../../base/archive/import-entries.ts'
import type { CatalogService } from '../../base/core/cluster.ts'
import { isReachable } from '../../base/core/peer.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import { parseReference } from '../../base/core/reference.ts'
import type { PeerNetwork } from '../../mirror/wiring/peer-network-parts.ts'
import { type ImportCluster, type Mark, markText } from './desired/copies.ts'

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
  return {
    self,
    peers,
    // A reinstalled node has the same name and a new identity.
    hasAbsentNodes: others.some(({ record }) => !live.has(record.name)),
    holders(build, blobs) {
      const { registry, digest } = sourceOf(build)
      return recordsOf(catalog.completeHolders(registry, digest, blobs) ?? []).map(({ name }) => name)
    },
    tagged(name) {
      const { registry, repository, tag } = parseReference(name)
      return (tag === undefined ? [] : catalog.tagHolders(registry, repository, tag)).flatMap(
        ({ digest, holders }) => recordsOf(holders).map((record) => ({ node: record.name, digest })),
      )
    },
    marked: (mark) => recordsOf(catalog.markedPeers(catalogMark(mark))),
    isStored: (digest) => catalog.hasBlob(digest),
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
