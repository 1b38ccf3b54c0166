import { findRemovedSettings } from '../../../base/config/removed-settings.ts'
import { shellWord } from '../../../base/core/advice.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import type { ChartValues } from './values.ts'

/**
 * The chart rejects these values too, but its fix is a command of Helm's.
 * @throws StarlingError USAGE with each removed setting, and the options that delete them from the release
 */
export function refuseRemovedValues(values: ChartValues): void {
  const uses = [
    ...findRemovedSettings(values),
    ...findRemovedSettings(values.config, 'config.').map((use) => ({
      ...use,
      path: ['config', ...use.path],
    })),
  ]
  if (uses.length === 0) return
  const options = uses.map(
    ({ path }) =>
      `--set ${shellWord(`${path.map((key) => key.replaceAll(/[.[\]]/g, '\\$&')).join('.')}=null`)}`,
  )
  const problems = uses.map(({ message, setting }) => `${message} (${setting.replacement})`)
  throw new StarlingError('USAGE', problems.join('; '), {
    hint: `correct your values, or delete ${uses.length === 1 ? 'it' : 'them'} from the release by adding ${options.join(' ')}`,
  })
}
