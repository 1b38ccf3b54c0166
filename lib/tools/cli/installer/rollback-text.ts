// The plan of a rollback.

import type { HelmRecord } from '../../cluster-installer/helm-records.ts'
import { keepsUsedImages } from '../../cluster-installer/plan/keep-values.ts'
import { resumedValues } from '../../cluster-installer/plan/paused.ts'
import { mergeValues } from '../../cluster-installer/plan/values.ts'
import type { Rollback } from '../../cluster-installer/rollback.ts'
import { formatFacts } from '../output.ts'
import { podEffectText, settingLines, when } from './text.ts'

const computed = ({ chart, values }: HelmRecord) => mergeValues(chart.values, values)
const keepsUsed = (record: HelmRecord) => keepsUsedImages(computed(record))

/** The chart's choices for an empty value. */
const defaults = { private: 'credentials', resolveTags: 'current' }

function settingOf(record: HelmRecord, key: 'private' | 'resolveTags'): string {
  const values = computed(record)
  const setting = values.config?.[key] ?? values[key] ?? ''
  return setting === '' ? defaults[key] : String(setting)
}

const protectsImages = (record: HelmRecord) => settingOf(record, 'private') !== ''
const checksNoTags = (record: HelmRecord) => settingOf(record, 'resolveTags') === 'true'

export function rollbackText({ from, to, staysPaused }: Rollback, namespace: string): string {
  const lost = settingLines(resumedValues(from.values), resumedValues(to.values))
  const target = from.version === to.version ? 'an earlier build' : to.version
  const action =
    from === to
      ? `apply Starling ${to.version} again in the namespace ${namespace}, which already has that version; select another with --to`
      : `roll back Starling ${from.version} to ${target} (revision ${to.number}) in the namespace ${namespace}`
  return formatFacts([
    ['plan', action],
    [
      'warning',
      [
        ...when(keepsUsed(from) && !keepsUsed(to), 'without keepUsed, its copies are deleted'),
        ...when(protectsImages(from) && !protectsImages(to), 'without private, any pod can pull any image'),
        ...when(
          !checksNoTags(from) && checksNoTags(to),
          'without resolveTags: current, a pod can get an old build of a tag that has moved',
        ),
        ...when(
          from.values.startupTaint && !to.values.startupTaint,
          'remove the startup taint from your node pools, or new nodes stay tainted',
        ),
      ],
    ],
    ['lost settings', lost.length === 0 ? 'none' : lost],
    ['pods', staysPaused ? podEffectText('stay paused') : when(from !== to, podEffectText('restart'))],
  ])
}
