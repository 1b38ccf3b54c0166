import { join } from 'node:path'
import { isObject } from '../../../base/core/is-object.ts'
import { isPeerId } from '../../../base/core/peer-id.ts'
import type { Logger } from '../../../base/core/ports.ts'
import { StateFile } from '../../../base/system/state-file.ts'
import { maxRegistries, maxSamples, type RateSample } from '../ranking/zone-rates.ts'

/** A sample whose `endMs` is wall-clock time. */
export type SavedRate = RateSample & { readonly registry: string }

/** The rates of registries on disk. */
export function ratesFile(dataDir: string, log: Logger): StateFile<readonly SavedRate[]> {
  const format = {
    what: 'rates of registries',
    maxSizeBytes: 1024 * maxRegistries * maxSamples,
    encode: (rates: readonly SavedRate[]) => `${JSON.stringify({ version: 1, rates })}\n`,
    decode(bytes: Buffer): readonly SavedRate[] {
      const { version, rates } = JSON.parse(bytes.toString('utf8')) as Record<string, unknown>
      if (version !== 1 || !Array.isArray(rates) || !rates.every(isRate))
        throw new Error('the file is malformed or has an unknown version')
      return rates
    },
  }
  return new StateFile(join(dataDir, 'registry-rates'), format, log)
}

function isRate(value: unknown): value is SavedRate {
  if (!isObject(value)) return false
  const {
    registry,
    node,
    against = node,
    bytesPerSecond,
    besideRate = 0,
    isMeasured,
    endMs,
    durationMs,
  } = value
  return (
    typeof registry === 'string' &&
    typeof isMeasured === 'boolean' &&
    [node, against].every((peerId) => typeof peerId === 'string' && isPeerId(peerId)) &&
    [bytesPerSecond, besideRate, endMs, durationMs].every(
      (number) => Number.isSafeInteger(number) && Number(number) >= 0,
    )
  )
}
