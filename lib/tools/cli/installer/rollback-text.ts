// The plan of a rollback.

import { isObject } from '../../../base/core/is-object.ts'
import { isOlder } from '../../../base/core/versions.ts'
import { resumedValues } from '../../cluster-installer/plan/paused.ts'
import { type ChartValues, mergeValues } from '../../cluster-installer/plan/values.ts'
import type { Rollback } from '../../cluster-installer/rollback.ts'
import { formatFacts } from '../output.ts'
import { podEffectText, settingLines, when } from './text.ts'

const keepsUsed = ({ keepUsed, config }: ChartValues) =>
  mergeValues(...[keepUsed, config?.keepUsed].filter(isObject)).enabled === true
const privateOf = (values: ChartValues) => String(values.config?.private ?? values.private ?? '')

export function rollbackText({ from, to, staysPaused }: Rollback, namespace: string): string {
  const lost = settingLines(resumedValues(from.values), resumedValues(to.values))
  const target = from.version === to.version ? 'an earlier build' : to.version
  const action =
    from === to
      ? `apply Starling ${to.version} again in the namespace ${namespace}, which already has that version; select another with --to`
      : `roll back Starling ${from.version} to ${target} (revision ${to.number}) in the namespace ${namespace}`
  return formatFacts([
    ['plan', action],
    ['lost settings', lost.length === 0 ? 'none' : lost],
    ['pods', staysPaused ? podEffectText('stay paused') : when(from !== to, podEffectText('restart'))],
    [
      'warning',
      [
        ...when(keepsUsed(from.values) && !keepsUsed(to.values), 'without keepUsed, its copies are deleted'),
        ...when(
          privateOf(from.values) && !privateOf(to.values),
          'without private, any pod can pull any image',
        ),
        ...when(
          from.values.startupTaint && !to.values.startupTaint,
          'remove the startup taint from your node pools, or new nodes stay tainted',
        ),
        ...when(
          isOlder(to.version, '0.10.0'),
          'first follow docs/install/older-versions.md#roll-back-to-an-older-version',
        ),
      ],
    ],
  ])
}
