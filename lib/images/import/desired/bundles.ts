// Refuses an import that a node's next start would undo.

import { StarlingError } from '../../../base/core/errors.ts'
import { someOf } from '../../../base/core/some-of.ts'

export const distributions = ['k0s', 'k3s', 'rke2'] as const

/** A tag that a node's distribution loads from a bundle at each start. */
export interface BundledTag {
  readonly name: string
  readonly distribution: (typeof distributions)[number]
  /** The bundles. Only k0s records them. */
  readonly paths: readonly string[]
  /** The builds whose import changes nothing: the bundle's, and the one that the tag names now. */
  readonly imageIds: readonly string[]
}

/**
 * @param blobs the digests of the blobs of the new build
 * @param nodes the nodes that can run it
 * @throws StarlingError USAGE if a node would restore another build of the tag
 */
export function refuseBundled(
  name: string,
  blobs: ReadonlySet<string>,
  nodes: readonly { readonly name: string; readonly bundled?: readonly BundledTag[] }[],
): void {
  const conflicts = nodes.flatMap(({ name: node, bundled = [] }) =>
    bundled.flatMap((tag) =>
      tag.name === name && !tag.imageIds.some((id) => blobs.has(id)) ? { node, ...tag } : [],
    ),
  )
  if (conflicts.length === 0) return
  const places = conflicts.map(
    ({ node, distribution, paths }) =>
      `${node} (${someOf(paths, 3) || `a tarball in /var/lib/rancher/${distribution}/agent/images`})`,
  )
  const restarted = conflicts.find(({ distribution }) => distribution !== 'k0s')?.distribution
  const release =
    restarted === undefined
      ? 'wait 15 seconds for k0s to release the tag'
      : `restart ${restarted} there, which releases the tag only then`
  throw new StarlingError(
    'USAGE',
    `a reboot would restore another build of ${name} from a bundle on ${someOf(places, 5)}, so nothing was imported`,
    { hint: `use a new tag, or remove the image from each bundle and ${release}`, reason: 'name-conflict' },
  )
}
