import type { Logger, Rng } from '../../base/core/ports.ts'
import { isUninitialized, type NodeApi } from './node-api.ts'
import { retry } from './retry.ts'

export interface ZoneOptions {
  readonly api: NodeApi
  readonly label: string
  readonly timeoutMs: number
  readonly log: Logger
  readonly rng: Rng
}

/** Reads the zone from a label of this pod's Node. Logs a warning and returns an empty string if it is unavailable. */
export async function readZone(options: ZoneOptions, cancel: AbortSignal): Promise<string> {
  const { api, label, timeoutMs, log } = options
  const timeout = AbortSignal.timeout(timeoutMs)
  const signal = AbortSignal.any([cancel, timeout])
  const attempt = async () => {
    const node = await api.read(signal)
    return node.metadata.labels?.[label] ?? (isUninitialized(node) ? undefined : '')
  }
  const zone = await retry(attempt, options, signal)
  if (zone === '') log.warn({ label }, 'the Node has no zone label; running without a zone')
  else if (zone === undefined && timeout.aborted) {
    log.warn({ label, timeoutMs }, 'timed out reading the zone from the Node; running without a zone')
  }
  return zone ?? ''
}
