import type { EventEmitter } from 'node:events'

/** Observations about a registry. They start checks and feed reports, but decide no pull. */
export type UpstreamEvents = EventEmitter<{
  /** A pull has waited for some seconds at an endpoint that was responsive. */
  stall: [registry: string]
  /** A pull has found the registry silent. */
  silence: [registry: string]
  /** The registry responds after a stall or an outage. */
  recovery: [registry: string]
  /** The registry has served or refused a manifest outside the check for a pull. */
  response: [registry: string, isServed: boolean]
  /** Starling itself has received part of a blob, for a kept copy or a measurement. */
  downloaded: [bytes: number]
}>
