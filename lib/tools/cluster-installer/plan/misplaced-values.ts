import { configJsonSchema } from '../../../base/config/config-schema.ts'
import { chartPath } from '../../../base/core/advice.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import { isObject } from '../../../base/core/is-object.ts'
import { someOf } from '../../../base/core/some-of.ts'
import type { InstallFinding } from './facts.ts'
import type { ChartValues } from './values.ts'

function leafPaths([key, value]: readonly [string, unknown]): string[] {
  const below = isObject(value) ? Object.entries(value).flatMap(leafPaths) : []
  const name = key.replaceAll('.', '\\.')
  return below.length === 0 ? [name] : below.map((path) => `${name}.${path}`)
}

/**
 * Helm rejects a key of config.yaml at the top of the values, but does not name its place. Values are not shown, because they may be secret.
 * @throws StarlingError USAGE
 */
export function refuseMisplacedValues(given: ChartValues, defaults: ChartValues): void {
  const keys = ['configs', ...Object.keys(configJsonSchema.properties ?? {})]
  const paths = Object.entries(given)
    .filter(([key]) => !(key in defaults) && keys.includes(key))
    .flatMap(leafPaths)
  if (paths.length === 0) return
  const spellings = paths.map((path) =>
    path.startsWith('configs.') ? path.replace('configs', chartPath) : chartPath(path),
  )
  throw new StarlingError('USAGE', `the chart has no value ${someOf(paths)}`, {
    hint: `write ${someOf(spellings)} instead`,
  })
}

/** Warns about each given value that the same key below `config` overrides. */
export function overriddenValues(given: ChartValues, { config }: ChartValues): InstallFinding[] {
  const overrides = Object.entries(config ?? {}).flatMap(leafPaths)
  return Object.entries(given)
    .flatMap(leafPaths)
    .filter((path) => overrides.some((override) => `${override}.`.startsWith(`${path}.`)))
    .map((path) => ({
      code: 'CONFIG_INEFFECTIVE',
      detail: `config.${path} overrides ${path}; set config.${path} instead`,
    }))
}
