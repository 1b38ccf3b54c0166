// An image whose last holder is absent has left the catalog's list. Without these views, its loss would look like an improvement.

import { nameOfImage } from '../../base/core/cluster.ts'
import type { ImageView, NodeView } from '../../base/core/ops-view.ts'
import { unlistedFixes } from '../../base/core/outage-readiness.ts'
import { isReachable, type Member } from '../../base/core/peer.ts'
import { type LostName, lostKey } from '../../mirror/activity/lost-names.ts'
import { maxShownNames } from './list-views.ts'
import { outlookDetails } from './outage-outlook.ts'

/** Combines this node's lost images with those of its peers, sorted. A peer's report may be older than a holder's return. */
export function lostViews(
  own: readonly LostName[],
  reported: readonly LostName[],
  members: readonly Member[],
): ImageView[] {
  const live = new Set(members.flatMap(({ state, record }) => (isReachable(state) ? record.name : [])))
  const current = reported.filter(({ lastHolders }) => !lastHolders.some((name) => live.has(name)))
  const byKey = new Map([...current, ...own].map((image) => [lostKey(image), image]))
  return [...byKey].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, image]) => lostView(image))
}

function lostView(image: LostName): ImageView {
  const { registry, repository, tag, digest, lastHolders } = image
  const [reference, reason] = [nameOfImage(image), 'no-holder'] as const
  return {
    reference,
    registry,
    repository,
    tag,
    digest,
    local: false,
    holders: [],
    holdersCount: 0,
    whole: [],
    wholeCount: 0,
    lastHolders: lastHolders.slice(0, maxShownNames),
    withoutRegistry: {
      pullable: false,
      reason,
      detail: outlookDetails[reason],
      remedy: unlistedFixes[reason](reference),
    },
  }
}

/** Implements `ImagesQuery.lost`. Those images come first, so that no limit hides them. */
export function withLostImages(
  listImages: NodeView['listImages'],
  lost: () => Promise<readonly ImageView[]>,
): NodeView['listImages'] {
  return async ({ lost: isWanted, ...query }) => {
    if (isWanted !== true) return listImages(query)
    const { offset = 0, limit, search = '' } = query
    const all = (await lost()).filter(({ reference, digest }) =>
      `${reference} ${digest}`.toLowerCase().includes(search.toLowerCase()),
    )
    const first = all.slice(offset, limit === undefined ? undefined : offset + limit)
    const rest = await listImages({
      ...query,
      ...(offset > 0 && { offset: Math.max(0, offset - all.length) }),
      ...(limit !== undefined && { limit: limit - first.length }),
    })
    return { total: all.length + rest.total, items: [...first, ...rest.items] }
  }
}
