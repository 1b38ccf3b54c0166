/**
 * Limits that depend on the speed of the machine: real time, and copies or memory that vary with CPU time. A spec only
 * records them. `npm run bench -- limits` runs those specs alone and fails on a miss, while the gate ignores the records.
 */
import { appendFileSync } from 'node:fs'

/** Names the file that receives one `Measurement` per line. */
export const measurementsVariable = 'STARLING_MEASUREMENTS'

/** `below` excludes the limit itself. */
export type Limit = { readonly atMost: number } | { readonly below: number } | { readonly atLeast: number }

export interface Measurement {
  /** The quantity, with its unit. */
  readonly what: string
  readonly value: number
  readonly limit: Limit
  /** The same quantity without Starling or without the fault, in the same run. */
  readonly control?: number | undefined
  /** The worst accepted value of a known miss. See `known-misses.ts`. */
  readonly ceiling?: number | undefined
}

/** Whether the benchmark runs this spec. Tests that only measure are defined only then. */
export const isMeasuring = process.env[measurementsVariable] !== undefined

export function measure(what: string, value: number, limit: Limit, control?: number): void {
  record({ what, value, limit, control })
}

export function record(measurement: Measurement): void {
  const file = process.env[measurementsVariable]
  if (file !== undefined) appendFileSync(file, `${JSON.stringify(measurement)}\n`)
}

/** Only `MISSED` fails a run. */
export function resultOf({ value, limit, ceiling }: Measurement): 'met' | 'known miss' | 'MISSED' {
  if (isMet(value, limit)) return 'met'
  if (ceiling === undefined) return 'MISSED'
  return isMet(value, 'atLeast' in limit ? { atLeast: ceiling } : { atMost: ceiling })
    ? 'known miss'
    : 'MISSED'
}

function isMet(value: number, limit: Limit): boolean {
  // JSON stores NaN and infinity as null.
  if (!Number.isFinite(value)) return false
  if ('atLeast' in limit) return value >= limit.atLeast
  return 'below' in limit ? value < limit.below : value <= limit.atMost
}
