import { InvalidArgumentError } from 'commander'
import { parseDurationMs } from '../../base/core/units.ts'

/** Parses the value of a duration option to milliseconds. */
export function parseDuration(text: string): number {
  const ms = parseDurationMs(text)
  if (ms !== undefined) return ms
  throw new InvalidArgumentError('expected a duration such as 30m or 2h')
}

/** Collects the values of a repeatable option. */
export const append = (value: string, before: readonly string[] = []): readonly string[] => [...before, value]

/** Returns a parser for an integer option. */
export const integerIn =
  (min: number, max = Number.MAX_SAFE_INTEGER) =>
  (text: string): number => {
    const value = Number(text)
    if (/^\d+$/.test(text) && value >= min && value <= max) return value
    throw new InvalidArgumentError(
      `Expected an integer from ${min}${max < Number.MAX_SAFE_INTEGER ? ` to ${max}` : ''}.`,
    )
  }
