import type { ExplainView } from '../../core/activity-view.ts'
import type { WhereView } from '../../core/ops-view.ts'
import { type Reference, tryParseReference } from '../../core/reference.ts'
import type { StatusSources } from './status-sources.ts'

type Step = ExplainView['steps'][number]

/** Qualifies the verdict of `where` for an image that the cluster holds, but serves only after authorization. Never waits. */
export function withAuthorization(
  found: WhereView,
  { settings, mirror }: Pick<StatusSources, 'settings' | 'mirror'>,
): WhereView {
  const reference = tryParseReference(found.query)
  const openness = mirror.network()?.openness
  if (reference === undefined || openness === undefined || found.holders.length === 0) return found
  const { registry, repository } = reference
  const rule = settings.current().privateRule?.(registry)
  const isPrivate =
    rule === 'ask'
      ? !openness.isKnownOpen(registry, repository, undefined) && !openness.absent().includes(registry)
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
  const openness = mirror.network()?.openness
  if (rule === undefined || openness === undefined) return undefined
  const told = (state: Step['state'], text: string): Step => ({ step: 'rule', state, code: 'private', text })
  const isOpen =
    rule === 'ask' ? await openness.isOpen(registry, repository, digest ?? tag) : !rule(repository)
  if (isOpen) {
    if (!openness.absent().includes(registry)) return undefined
    const text = `any pod can pull it: private is auto, and ${registry} counts as air-gapped`
    return { step: 'rule', state: 'warning', code: 'air-gapped', text }
  }
  const why = rule === 'ask' ? 'it is not known to be public' : 'it matches the private setting'
  const who = `${registry} authorizes each pull using the pod's credentials: ${why}`
  if (isAlone) return told('bad', `${who}; but containerd has no upstream endpoint for it`)
  const down = upstream.unreachable().find((known) => known.registry === registry)
  if (down !== undefined) return told('bad', `${who}; but it cannot be reached now: ${down.problem}`)
  return told('good', who)
}
