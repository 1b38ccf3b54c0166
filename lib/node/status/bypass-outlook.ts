import { advice } from '../../base/core/advice.ts'
import type { ImageView, NodeView } from '../../base/core/ops-view.ts'
import type { OutageReadiness } from '../../base/core/outage-readiness.ts'
import type { ClusterLoad } from '../../mirror/activity/cluster-load.ts'
import type { NodeLoad } from '../../mirror/activity/load.ts'
import { bypassOf, type ContainerdSources } from './containerd-view.ts'
import { outlookDetails } from './outage-outlook.ts'

type ImageViews = Pick<NodeView, 'images' | 'listImages'>

const isBypassed = (load: NodeLoad | undefined) =>
  load?.health?.problems.some(({ code }) => code === 'CONFIG_PATH_WRONG' || code === 'MIRROR_UNREACHABLE')

/** Adds the nodes for which the count does not hold, because their containerd bypasses the mirror. */
export async function withBypassedNodes(
  counting: Promise<OutageReadiness>,
  cluster: Pick<ClusterLoad, 'health'>,
  selfName: string,
): Promise<OutageReadiness> {
  const [outage, { own, queried, responses }] = await Promise.all([counting, cluster.health()])
  const peers = queried.flatMap(({ record }) => (isBypassed(responses.get(record.peerId)) ? record.name : []))
  const bypassedNodes = [...(isBypassed(own) ? [selfName] : []), ...peers].sort()
  return bypassedNodes.length === 0 ? outage : { ...outage, bypassedNodes }
}

/**
 * Withdraws the promise for outages while this node's containerd bypasses the mirror. An image keeps any obstacle of its own. One that
 * is `neededAtStartup` keeps its outlook, which describes a new node.
 */
export function withBypassOutlook(views: ImageViews, sources: ContainerdSources): ImageViews {
  function corrected(images: readonly ImageView[]): readonly ImageView[] {
    if (bypassOf(sources) === undefined) return images
    const { name } = sources.settings.current().config.node
    const remedy = `containerd on ${name} does not use the mirror: run ${advice.command('check', name)}`
    const outlook = { pullable: false, reason: 'bypassed', detail: outlookDetails.bypassed, remedy } as const
    return images.map((image) => {
      const { pullable = true, neededAtStartup = false } = image.withoutRegistry ?? {}
      return pullable && !neededAtStartup ? { ...image, withoutRegistry: outlook } : image
    })
  }

  return {
    images: () => corrected(views.images()),
    async listImages(query) {
      const { total, items } = await views.listImages(query)
      return { total, items: corrected(items) }
    },
  }
}
