import { modeOf } from '../../access/rules/image-access.ts'
import type { ExplainView } from '../../core/activity-view.ts'
import type { WhereView } from '../../core/ops-view.ts'
import { type Reference, tryParseReference } from '../../core/reference.ts'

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
  const name = { registry, repository, reference: digest ?? tag }
  if (imageAccess.images.accessOfName(name, 'obstructed').isOpen) return found
  const condition = modeOf(settings.current().config) === 'list' ? '' : ' unless the image is public'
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
): Promise<(Step & { readonly isUnverified?: true }) | undefined> {
  const imageAccess = mirror.network()?.imageAccess
  if (imageAccess === undefined) return undefined
  const stepOf = (state: Step['state'], text: string): Step => ({
    step: 'rule',
    state,
    code: 'private',
    text,
  })
  const name = { registry, repository, reference: digest ?? tag }
  const mode = modeOf(settings.current().config)
  // A pull needs no verdict under `credentials`, but the reason for a refusal does.
  if (mode === 'credentials') await imageAccess.images.refresh(name)
  const { isOpen, reason } = await imageAccess.images.decide(name)
  if (isOpen && reason === 'public-during-outage') {
    const text = `any pod can pull it: ${registry} is down, and public.duringOutage is set`
    return { step: 'rule', state: 'warning', code: 'mirrored', text }
  }
  if (isOpen) {
    if (reason !== 'air-gapped') return undefined
    const text = `any pod can pull it: private is ${mode}, and ${registry} counts as air-gapped`
    return { step: 'rule', state: 'warning', code: 'air-gapped', text }
  }
  const problem = imageAccess.unverified().find((known) => known.registry === registry)?.problem
  const isUnknown = mode !== 'list' && (reason === 'unverified' || reason === 'hosts-unknown')
  const evidence =
    reason === 'unverified'
      ? `it is not known to be public${problem === undefined ? '' : ` (${problem})`}`
      : outlookDetails[reason === 'public' || reason === 'air-gapped' ? 'private' : reason]
  const why = mode === 'list' ? 'it matches the private setting' : evidence
  const who = `${registry} authorizes each pull using the pod's credentials: ${why}`
  if (reason === 'import-not-shared') return stepOf('warning', who)
  if (isAlone) return stepOf('bad', `${who}; but containerd has no upstream endpoint for it`)
  const down = upstream.unreachable().find((known) => known.registry === registry)
  if (down !== undefined) return stepOf('bad', `${who}; but it cannot be reached now: ${down.problem}`)
  // The registry may need no credentials at all.
  return isUnknown ? { ...stepOf('good', who), isUnverified: true } : stepOf('good', who)
}
