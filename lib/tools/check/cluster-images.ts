import type { ImageView } from '../../base/core/ops-view.ts'
import type { NodeQuestions } from './node-facts.ts'

const pageSize = 500
const maxImages = 10_000

/** Lists the cluster's images. The list is incomplete if the node stops responding, or if there are too many. */
export async function listClusterImages(
  ops: Pick<NodeQuestions, 'listImages'>,
): Promise<{ readonly images: readonly ImageView[]; readonly isComplete: boolean }> {
  const images: ImageView[] = []
  for (let offset = 0; offset < maxImages; offset += pageSize) {
    const page = await ops.listImages({ offset, limit: pageSize }).catch(() => undefined)
    if (page === undefined) break
    images.push(...page.items)
    if (offset + pageSize >= page.total) return { images, isComplete: true }
  }
  return { images, isComplete: false }
}
