import type { OpsClient } from '../../adapters/ops-client/client.ts'
import type { ArchiveImage } from '../../base/archive/write-archive.ts'
import type { ImageView } from '../../base/core/ops-view.ts'
import { parseReference } from '../../base/core/reference.ts'
import type { Export } from './open-export.ts'

/** With these reasons, any pod can pull the image already, and not only during an outage. */
const openReasons: ReadonlySet<NonNullable<ImageView['withoutRegistry']>['reason']> = new Set([
  'unrestricted',
  'public',
  'public-repository',
  'public-import',
  'air-gapped',
])

/** The names of the images that the node does not report as public. These are all of them if it is not running. */
export async function possiblyPrivate(
  images: readonly ArchiveImage[],
  node: Pick<OpsClient, 'listImages'>,
): Promise<string[]> {
  const names: string[] = []
  for (const { name, root } of images) {
    const { registry, repository } = parseReference(name)
    const page = await node.listImages({ search: root.digest }).catch(() => undefined)
    const isOpen = page?.items.some(
      ({ withoutRegistry: outlook, ...listed }) =>
        listed.registry === registry &&
        listed.repository === repository &&
        outlook &&
        openReasons.has(outlook.reason),
    )
    if (!isOpen) names.push(name)
  }
  return names
}

/**
 * Adds the network's images to the requested ones. The operator has not named them, and loading an archive opens its images to every
 * pod, so only public ones are added.
 * @returns the archive's images, and the names of the withheld ones
 */
export async function withPublicNetwork(
  { images, network }: Pick<Export, 'images' | 'network'>,
  node: Pick<OpsClient, 'listImages'>,
): Promise<{ images: ArchiveImage[]; withheld: string[] }> {
  const withheld = await possiblyPrivate(network, node)
  return { images: [...images, ...network.filter(({ name }) => !withheld.includes(name))], withheld }
}
