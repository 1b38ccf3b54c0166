import type { BlobName } from '../../base/core/lookup.ts'
import type { Clock, Logger, Metrics } from '../../base/core/ports.ts'
import { sourcePolicy } from './ranking/policy.ts'
import type { Comparison } from './ranking/registry-comparison.ts'
import type { Sources } from './ranking/sources.ts'
import type { RateService } from './rates/service.ts'

export interface PreviewOptions {
  readonly sources: Sources
  readonly rates: Pick<RateService, 'measured'>
  /** Downloads the start of a blob without credentials. Never rejects. */
  readonly sampleBlob?: (
    blob: BlobName,
    limits: { maxBytes: number; maxMs: number },
  ) => Promise<{ bytes: number; durationMs: number } | undefined>
  readonly clock: Clock
  readonly log: Logger
  readonly metrics: Metrics
}

/** The registry's rate compared with the required one. Undefined if that is unknown. */
export type Preview = 'faster' | 'slower' | undefined

/** A trial cannot be stopped, so a large one begins with a part of its blob, if the registry serves that without credentials. */
export async function previewTrial(
  blob: BlobName,
  { suspect, requiredRate, remainingBytes }: Comparison,
  overheadMs: number,
  { sources, sampleBlob, rates, clock, log, metrics }: PreviewOptions,
): Promise<Preview> {
  const { burstBytes, trialShare, measuredMs } = sourcePolicy
  const { registry, repository, digest } = blob
  if (sources.registries.repository(blob).access(clock.monotonicMs()) !== 'serves') return undefined
  const maxBytes = Math.round(Math.max(burstBytes, remainingBytes * trialShare))
  const part = await sampleBlob?.(
    { registry, repository, digest },
    { maxBytes, maxMs: measuredMs + 2 * overheadMs },
  )
  if (part === undefined) return undefined
  const { durationMs } = part
  const allowedMs = (part.bytes * 1000) / requiredRate
  if (durationMs - overheadMs <= allowedMs) return durationMs <= allowedMs ? 'faster' : undefined
  const bytesPerSecond = Math.round((part.bytes * 1000) / durationMs)
  const sample = { registry, bytesPerSecond, durationMs, isMeasured: true }
  rates.measured({
    ...sample,
    endMs: clock.monotonicMs(),
    against: suspect.peerId,
    besideRate: suspect.averageRate,
  })
  log.info({ ...sample, requiredRate: Math.round(requiredRate) }, 'a registry was measured')
  metrics.count('starling_registry_trials_total', { result: 'slower' })
  return 'slower'
}
