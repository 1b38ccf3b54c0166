import { offerFilter } from '../../base/config/tag-policy.ts'
import { isMirrored, isShareable, type MirrorSet, nameOfImage } from '../../base/core/cluster.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import type { UnlistedImage } from '../../base/core/outage-readiness.ts'
import { expiryOf } from '../../images/keep/plan/policy.ts'
import type { KeepState } from '../../images/keep/status.ts'

/** The images in use that only this node may know about, sorted. Peers receive the list, so it names no excluded image. */
export function unlistedImages(
  { unshared = [], vanished = [] }: Pick<KeepState, 'unshared' | 'vanished'>,
  { config, mirrors }: { readonly config: NodeConfig; readonly mirrors: MirrorSet },
  wallMs: number,
): UnlistedImage[] {
  const { keepUsed } = config
  if (keepUsed === undefined) return []
  const filter = offerFilter(config)
  const own = unshared
    .filter(({ lastUsedMs }) => wallMs < expiryOf(keepUsed, lastUsedMs))
    .flatMap((build) =>
      (build.tags.length > 0 ? build.tags : [{ tag: '' }]).map(({ tag }) => ({ ...build, tag })),
    )
  const images = [...own, ...vanished].map((image): UnlistedImage => {
    const { registry, repository, tag, digest } = image
    if (filter.excludes(registry, repository, tag || undefined))
      return { reference: `an excluded image (${digest.slice(0, 19)})`, reason: 'excluded' }
    const reason = !isShareable(registry)
      ? 'loopback'
      : isMirrored(mirrors, registry)
        ? 'no-holder'
        : 'not-mirrored'
    return { reference: nameOfImage(image), reason }
  })
  return images.sort((a, b) => (a.reference < b.reference ? -1 : 1))
}
