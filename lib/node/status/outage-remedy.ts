import { obstructionAdvice } from '../../adapters/upstream/obstruction-advice.ts'
import { advice } from '../../base/core/advice.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import type { ImageView } from '../../base/core/ops-view.ts'
import { missingLayersFix } from '../../base/core/repair.ts'
import { deploymentKind } from '../../base/system/deployment-kind.ts'
import { unservedManifestFix } from '../../mirror/admission/reasons.ts'

interface RemedyFacts {
  readonly registry: string
  readonly reference: string
  readonly hasSecondEntry: boolean
  /** See `PullParts.isUnserved`. */
  readonly isUnserved?: boolean
  /** Why Starling's own requests to the registry fail, if that is known. */
  readonly problem: string | undefined
}

/** The one safest step that makes an image available without its registry. */
export function remedyOf(
  reason: NonNullable<ImageView['withoutRegistry']>['reason'],
  config: NodeConfig,
  { registry, reference, hasSecondEntry, isUnserved, problem }: RemedyFacts,
): string {
  switch (reason) {
    case 'import-not-shared':
      return `${advice.set({ 'public.imports': true })}, which makes all imports public`
    case 'blocked':
      return 'deploy another build, or lift the block in the registry'
    case 'manifest-unserved':
      return unservedManifestFix(registry, true)
    case 'unverified':
      return problem === undefined
        ? `if this persists, run ${advice.command(`explain ${reference}`)}`
        : obstructionAdvice(problem)
    case 'hosts-unknown':
      return advice.configure()
    case 'tag-not-shared':
      return advice.set({ resolveTags: 'current' })
    case 'tag-disputed':
    case 'older-build':
      return 'name the image by its digest'
    case 'incomplete':
      return isUnserved
        ? 'pull it on another node of this platform'
        : `while the registry is up, ${missingLayersFix(reference)}`
    default:
      return deploymentKind() === 'pod'
        ? namespacesRemedy(config, hasSecondEntry)
        : `pre-pull it with ${advice.command(`spread ${reference}`)}`
  }
}

/** The next step towards serving a private image, in an outage, to the namespaces that run it. */
export function namespacesRemedy(config: NodeConfig, hasSecondEntry: boolean): string {
  if (config.access.outageAudience === 'none') return advice.set({ 'public.duringOutage': 'namespaces' })
  if (!hasSecondEntry) return advice.set({ resolveTags: 'current', manageHosts: true })
  return config.keepUsed === undefined ? advice.set({ 'keepUsed.enabled': true }) : 'run it in a pod'
}
