import { advice } from '../../../base/core/advice.ts'
import { someOf } from '../../../base/core/some-of.ts'
import type { PlannedPods } from '../../cluster-installer/install.ts'
import { redactValues } from '../../cluster-installer/plan/credentials.ts'
import { rancherDataDir } from '../../cluster-installer/plan/distribution.ts'
import type { HelmRelease, InstallFacts, InstallPlan } from '../../cluster-installer/plan/facts.ts'
import { keptText } from '../../cluster-installer/plan/keep-values.ts'
import { layersText } from '../../cluster-installer/plan/layer-values.ts'
import { droppedText } from '../../cluster-installer/plan/mirror-values.ts'
import { decidingNodes } from '../../cluster-installer/plan/node-support.ts'
import type { PodEffect } from '../../cluster-installer/plan/pod-effect.ts'
import { sharedRegistries } from '../../cluster-installer/plan/registry-policy.ts'
import { valueChanges } from '../../cluster-installer/plan/value-changes.ts'
import { newNodesText, outageText, prefetchText, tagsText } from '../../cluster-installer/plan/value-texts.ts'
import { type ChartValues, peerPortsText } from '../../cluster-installer/plan/values.ts'
import { zonesText } from '../../cluster-installer/plan/zone-values.ts'
import { toYaml } from '../../cluster-installer/yaml-text.ts'
import { formatFacts } from '../output.ts'

const registriesText = (names: readonly string[]) =>
  names.map((name) => (name === '*' ? '* (all)' : name)).join(', ')
export const when = (condition: unknown, line: string) => (condition ? [line] : [])

/** The changes and the operator's own part come first, and the settings follow after an empty line. */
export function planText(
  plan: InstallPlan,
  facts: InstallFacts,
  { image, effect, permissions = [] }: PlannedPods,
  namespace: string,
): string {
  const { effective, blockedRegistries: blocked, unusableNodes: unusable } = plan
  const { release } = facts
  const inspections = new Map([...facts.inspections].filter(([node]) => !unusable.includes(node)))
  const usable = decidingNodes(facts, effective)
  const dataDir = rancherDataDir(effective.containerd?.contentPath)
  const decisions = formatFacts([
    ['plan', `${actionText(facts)} in the namespace ${namespace}`],
    ['ports', `${peerPortsText(effective)} must be open between the nodes`],
    ['stops sharing', release === undefined ? [] : droppedText(release, plan.values)],
    ['changes', release === undefined ? [] : changeLines(release, plan.values, image)],
    ['new defaults', newDefaultLines(facts, plan)],
    ['permissions', permissions],
    ['pods', when(release !== undefined || effect !== 'start', podEffectText(effect))],
    ['nodes', nodesText(plan, facts)],
    ['cannot use it', when(unusable.length, `${someOf(unusable)}; nothing below applies there`)],
  ])
  const settings = formatFacts([
    ['zones', zonesText(usable, effective)],
    ['distribution', `${plan.distribution} (${dataDir ?? effective.containerd?.socket})`],
    ['image', image],
    ['registries', registriesText(sharedRegistries(effective)) || 'none'],
    ['no default endpoint', when(blocked.length, registriesText(blocked))],
    [
      'private',
      String(effective.config?.private ?? effective.private ?? '') ||
        'no image, so any pod can pull any image',
    ],
    ['tags', tagsText(effective)],
    ['layers', layersText(effective, inspections)],
    ['kept images', keptText(effective)],
    ['prefetch', prefetchText(effective)],
    ['new nodes', newNodesText(effective)],
    ['in an outage', outageText(effective)],
    ['CAs', when(effective.hostCAs, someOf(["each node's operating system", ...plan.caFiles]))],
    ['embedded mirror', when(plan.embeddedRegistries.length, 'stays on, after Starling')],
  ])
  return `${decisions}\n${settings}`
}

function nodesText({ usableNodes }: InstallPlan, { inspections }: InstallFacts): string {
  if (inspections.size === 0) return 'not inspected, so this plan is incomplete'
  return someOf(usableNodes) || 'none can use the mirror'
}

function actionText({ release, program }: InstallFacts): string {
  if (release === undefined) return `install Starling ${program.version}`
  if (release.version === program.version) return `reconfigure Starling ${program.version}`
  return `upgrade Starling ${release.version} to ${program.version}`
}

export function podEffectText(effect: PodEffect): string {
  return {
    start: 'all start',
    'keep running': 'keep running',
    restart: 'all restart, in a rolling update',
    'restart on deletion': 'get the change only when you delete them, because updateStrategy is OnDelete',
    stop: 'all stop, so nodes pull directly from their registries',
    'stay paused': `none, because Starling stays paused until you run ${advice.plugin('resume')}`,
  }[effect]
}

export const settingLines = (from: ChartValues, to: ChartValues): string[] =>
  valueChanges(from, to).map(
    ({ key, before = 'not set', after = 'not set' }) => `${key}: ${before} → ${after}`,
  )

/** The settings that change only because this chart has another default than the release's. */
function newDefaultLines({ release, computed }: InstallFacts, { values, effective }: InstallPlan): string[] {
  if (release === undefined || computed === undefined) return []
  const chosen = valueChanges(release.values, values).map(({ key }) => `${key}.`)
  const lines = valueChanges(computed, effective)
    .filter(({ key }) => !chosen.some((one) => one.startsWith(`${key}.`) || `${key}.`.startsWith(one)))
    .filter(({ before, after }) => before !== undefined && after !== undefined)
    .map(({ key, before, after }) => `${key}: ${before === '""' ? 'not set' : before} → ${after}`)
  return [...lines, ...when(lines.length, 'to decline one, pass its value with --set')]
}

function changeLines({ values: before, written }: HelmRelease, after: ChartValues, image: string): string[] {
  const lines = settingLines(before, after)
  if (written !== undefined && written.image !== image) {
    const option = after.image?.repository ? '--image' : '--node-image'
    lines.push(`the image in the manifests, ${written.image}; to keep it, pass it with ${option}`)
  }
  if (before.program?.digest !== after.program?.digest) lines.push('the program')
  return lines.length === 0 ? ['none'] : lines
}

/** A values file without credentials. */
export function valuesText(given: ChartValues): string {
  const { values, paths } = redactValues(given)
  const note = paths.length === 0 ? '' : `; restore the hidden credentials in ${paths.join(', ')}`
  return asComments(`Helm values${note}\n`) + toYaml(values)
}

export const asComments = (lines: string): string => lines.replace(/^(?=.)/gm, '# ')
