import { join } from 'node:path'
import { isObject } from '../../../base/core/is-object.ts'
import { isPeerId } from '../../../base/core/peer-id.ts'
import type { Logger } from '../../../base/core/ports.ts'
import { jsonList, StateFile } from '../../../base/system/state-file.ts'
import { maxRegistries, maxSamples, type RateSample } from '../ranking/zone-rates.ts'

/** A sample whose `endMs` is wall-clock time. */
export type SavedRate = RateSample & { readonly registry: string }

/** The rates of registries on disk. */
export function ratesFile(dataDir: string, log: Logger): StateFile<readonly SavedRate[]> {
  const format = {
    what: 'rates of registries',
    maxSizeBytes: 1024 * maxRegistries * maxSamples,
    ...jsonList('rates', isRate),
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
