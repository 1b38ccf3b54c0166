import type { Digest } from '../../../base/core/digest.ts'

/** Names a flight. The registry is part of it, because flights are switched on and off by registry. */
export interface FlightKey {
  readonly registry: string
  readonly digest: Digest
}

export function keyText({ registry, digest }: FlightKey): string {
  return `${registry} ${digest}`
}
