import type { NodeConfig } from '../../base/core/config.ts'
import type { ImageView } from '../../base/core/ops-view.ts'
import { deploymentKind } from '../../base/system/deployment-kind.ts'

/** The one safest step that makes an image available without its registry. */
export function remedyOf(
  reason: NonNullable<ImageView['withoutRegistry']>['reason'],
  config: NodeConfig,
  hasSecondEntry: boolean,
): string {
  switch (reason) {
    case 'import-not-shared':
      return 'set public.imports, which makes all imports public'
    case 'unverified':
      return "give Starling containerd's proxy and CA"
    case 'hosts-unknown':
      return 'run starling configure'
    case 'tag-not-shared':
      return 'set resolveTags to current'
    case 'tag-disputed':
      return 'name the image by its digest'
    case 'incomplete':
      return 'pull it on another node of this platform'
    default:
      if (deploymentKind() !== 'pod') return 'pre-pull it with starling spread'
      if (!config.public?.outageNamespaces) return 'set public.duringOutage to namespaces'
      if (!hasSecondEntry) return 'set resolveTags to current, and let Starling manage hosts.toml'
      return config.keepUsed === undefined ? 'set keepUsed.enabled' : 'run it in a pod'
  }
}
