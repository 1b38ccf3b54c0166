import { keepUsedText } from '../../../base/config/keep-section.ts'
import { isObject } from '../../../base/core/is-object.ts'
import { type ChartValues, mergeValues } from './values.ts'

const settingOf = (values: ChartValues) =>
  mergeValues(...[values.keepUsed, values.config?.keepUsed].filter(isObject))

export const keepsUsedImages = (values: ChartValues): boolean => settingOf(values).enabled === true

/** Describes `keepUsed` and its disk cost in the plan. If it is off, this offers it. */
export function keptText(values: ChartValues): string {
  const setting = settingOf(values)
  if (keepsUsedImages(values))
    return `${keepUsedText(setting)}${setting.crossZones === true ? ', in different zones' : ''}`
  return `none; to keep ${keepUsedText(setting)}, add --set keepUsed.enabled=true`
}
