import type { ExplainView } from '../../core/activity-view.ts'
import type { Reference } from '../../core/reference.ts'
import type { StatusSources } from './status-sources.ts'

type Step = ExplainView['steps'][number]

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
