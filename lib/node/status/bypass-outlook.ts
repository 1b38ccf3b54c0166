import { advice } from '../../base/core/advice.ts'
import type { ImageView, NodeView } from '../../base/core/ops-view.ts'
import { bypassOf, type ContainerdSources } from './containerd-view.ts'
import { outlookDetails } from './outage-outlook.ts'

type ImageViews = Pick<NodeView, 'images' | 'listImages'>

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
