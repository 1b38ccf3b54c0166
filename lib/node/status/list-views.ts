import type { CatalogService, RegistrySummary } from '../../base/core/cluster.ts'
import type { ImageView, ListQuery, NodeView, Page, PeersQuery, PeerView } from '../../base/core/ops-view.ts'
import type { Member } from '../../base/core/peer.ts'
import type { Clock } from '../../base/core/ports.ts'
import { visitInSlices } from '../../base/system/slices.ts'
import { imageView, peerViewer, type ViewSources } from './node-view.ts'
import { TagList } from './tag-list.ts'

/** The limit on holder names in a paged list. Counts remain exact. */
export const maxShownNames = 20
const imagesPerLook = 16

/** The paged lists of the ops API. Details are computed only for the requested page. */
export function listViews(
  sources: () => ViewSources | undefined,
  clock: Clock,
): Pick<NodeView, 'listPeers' | 'listImages' | 'listRegistries'> {
  const lists = new WeakMap<CatalogService, TagList>()

  function tagsOf(catalog: CatalogService): TagList {
    return lists.getOrInsertComputed(catalog, () => new TagList(catalog, clock))
  }

  return {
    listPeers(query) {
      const from = sources()
      return from === undefined ? nothing : listPeers(from, query)
    },
    async listImages(query) {
      const from = sources()
      if (from === undefined) return nothing
      const tags = await tagsOf(from.catalog).find(query.search)
      const { total, items } = pageOf(tags, query, (tag) => tag)
      const maxNames = Object.keys(query).length === 0 ? undefined : maxShownNames
      const views: ImageView[] = []
      await visitInSlices(items, clock, (tag) => views.push(imageView(tag, from, maxNames)), imagesPerLook)
      return { total, items: views }
    },
    listRegistries(query) {
      const all: readonly RegistrySummary[] = sources()?.catalog.summaries() ?? []
      const found = search(all, query.search, ({ registry }) => [registry])
      return pageOf(found, query, (summary) => summary)
    },
  }
}

const nothing = { total: 0, items: [] }

function listPeers(sources: ViewSources, query: PeersQuery): Page<PeerView> {
  const members = sources.membership
    .members()
    .filter(({ state }) => query.state === undefined || state === query.state)
  const found = search(members, query.search, ({ record: { name, peerId, zone, version, p2p } }) => [
    name,
    peerId,
    zone,
    version,
    ...p2p.map(({ host }) => host),
  ]).toSorted(byName)
  return pageOf(found, query, peerViewer(sources))
}

function byName({ record: a }: Member, { record: b }: Member): number {
  if (a.name !== b.name) return a.name < b.name ? -1 : 1
  return a.peerId < b.peerId ? -1 : 1
}

/** Filters items by a case-insensitive substring of any of their texts. */
function search<T>(
  items: readonly T[],
  word: string | undefined,
  textsOf: (item: T) => readonly string[],
): readonly T[] {
  if (word === undefined || word === '') return items
  const wanted = word.toLowerCase()
  return items.filter((item) => textsOf(item).some((text) => text.toLowerCase().includes(wanted)))
}

function pageOf<T, V>(items: readonly T[], { limit, offset = 0 }: ListQuery, view: (item: T) => V): Page<V> {
  const end = limit === undefined ? items.length : offset + limit
  return { total: items.length, items: items.slice(offset, end).map(view) }
}
