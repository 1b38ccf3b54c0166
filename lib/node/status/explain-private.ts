import type { ExplainView } from '../../core/activity-view.ts'
import type { WhereView } from '../../core/ops-view.ts'
import { type Reference, tryParseReference } from '../../core/reference.ts'
import { allowsAnyPod } from '../../upstream/open-images.ts'
import { outlookDetails } from './outage-outlook.ts'
import type { StatusSources } from './status-sources.ts'

type Step = ExplainView['steps'][number]

/** Qualifies the verdict of `where` for an image that the cluster holds, but serves only after authorization. Never waits. */
export function withAuthorization(
  found: WhereView,
  { settings, mirror }: Pick<StatusSources, 'settings' | 'mirror'>,
): WhereView {
  const reference = tryParseReference(found.query)
  const imageAccess = mirror.network()?.imageAccess
  if (reference === undefined || imageAccess === undefined || found.holders.length === 0) return found
  const { registry, repository, tag = 'latest', digest } = reference
  const rule = settings.current().privateRule?.(registry)
  const accessStatuses = imageAccess.images.accessStatusesOf({
    registry,
    repository,
    reference: digest ?? tag,
  })
  const isPrivate =
    rule === 'ask'
      ? !(
          accessStatuses.length > 0 &&
          accessStatuses.every((one) => allowsAnyPod(one) && one !== 'public-during-outage')
        )
      : rule?.(repository) === true
  if (!isPrivate) return found
  const condition = rule === 'ask' ? ' unless the image is public' : ''
  return {
    ...found,
    verdict: `${registry} requires credentials${condition}; once authorized, ${found.verdict}`,
  }
}

/**
 * Explains how a pull of a private image is authorized. Returns undefined for a public image.
 * @param isAlone containerd has no host other than this node
 */
export async function explainPrivate(
  { registry, repository, tag = 'latest', digest }: Reference,
  isAlone: boolean,
  { settings, mirror, upstream }: Pick<StatusSources, 'settings' | 'mirror' | 'upstream'>,
): Promise<Step | undefined> {
  const rule = settings.current().privateRule?.(registry)
  const imageAccess = mirror.network()?.imageAccess
  if (rule === undefined || imageAccess === undefined) return undefined
  const stepOf = (state: Step['state'], text: string): Step => ({
    step: 'rule',
    state,
    code: 'private',
    text,
  })
  if (rule !== 'ask' && !rule(repository)) return undefined
  const name = { registry, repository, reference: digest ?? tag }
  const decision = await imageAccess.images.decide(name)
  const accessStatuses = imageAccess.images.accessStatusesOf(name)
  if (decision === 'open-during-outage') {
    const text = `any pod can pull it: ${registry} is down, and public.duringOutage is set`
    return { step: 'rule', state: 'warning', code: 'mirrored', text }
  }
  if (decision === 'open') {
    if (!accessStatuses.includes('air-gapped')) return undefined
    const text = `any pod can pull it: private is auto, and ${registry} counts as air-gapped`
    return { step: 'rule', state: 'warning', code: 'air-gapped', text }
  }
  const closed = accessStatuses.find((accessStatus) => !allowsAnyPod(accessStatus))
  const evidence = closed === undefined ? 'it is not known to be public' : outlookDetails[closed]
  const why = rule === 'ask' ? evidence : 'it matches the private setting'
  const who = `${registry} authorizes each pull using the pod's credentials: ${why}`
  if (closed === 'import-not-shared') return stepOf('warning', who)
  if (isAlone) return stepOf('bad', `${who}; but containerd has no upstream endpoint for it`)
  const down = upstream.unreachable().find((known) => known.registry === registry)
  if (down !== undefined) return stepOf('bad', `${who}; but it cannot be reached now: ${down.problem}`)
  return stepOf('good', who)
}
