import { isObject } from '../../../base/core/is-object.ts'
import { redactValues } from './credentials.ts'
import type { ChartValues } from './values.ts'

/** The values are JSON without credentials, or undefined if the key is not set. */
export interface ValueChange {
  readonly key: string
  readonly before: string | undefined
  readonly after: string | undefined
}

/** Lists the settings that differ, sorted by key. The reference to the program is no setting. */
export function valueChanges(before: ChartValues, after: ChartValues): ValueChange[] {
  const [old, next] = [settingsOf(before), settingsOf(after)]
  const [shownOld, shownNext] = [
    settingsOf(redactValues(before).values),
    settingsOf(redactValues(after).values),
  ]
  return [...new Set([...old.keys(), ...next.keys()])]
    .filter((key) => old.get(key) !== next.get(key) && !/^program\.(?:digest|parts|version)$/.test(key))
    .sort()
    .map((key) => ({ key, before: shownOld.get(key), after: shownNext.get(key) }))
}

const withSortedKeys = (_: string, value: unknown) =>
  isObject(value) ? Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1))) : value

function settingsOf(values: object, prefix = ''): Map<string, string> {
  return new Map(
    Object.entries(values).flatMap(([key, value]): [string, string][] =>
      isObject(value) && Object.keys(value).length > 0
        ? [...settingsOf(value, `${prefix}${key}.`)]
        : [[prefix + key, JSON.stringify(value, withSortedKeys)]],
    ),
  )
}
