// Measures the image disks while a copy is written. No estimate is enough, because a layer can unpack to a thousand times its size, and
// other programs write too.

import { setTimeout as delay } from 'node:timers/promises'
import { type DiskUsage, exceededDisk, spareBytes } from '../../base/core/disk-space.ts'
import { StarlingError } from '../../base/core/errors.ts'

const intervalMs = 20
/** A stream is measured again after this many bytes. */
const stepBytes = 4 * 2 ** 20

export type MeasureDisk = () => Promise<DiskUsage | undefined>

export const isDiskFull = (error: unknown) => error instanceof StarlingError && error.code === 'DISK_FULL'

/**
 * Runs work that makes containerd write, and aborts it if a disk passes the limit. The caller must then remove what was written.
 * @throws StarlingError DISK_FULL, also if the work has completed above the limit
 */
export async function watchingDisks<T>(
  measure: MeasureDisk,
  maxDiskPercent: number,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const [full, ended] = [new AbortController(), new AbortController()]
  const before = await measure()
  async function check(): Promise<void> {
    const reason = exceededDisk(before, await measure(), maxDiskPercent)
    if (reason !== undefined) full.abort(new StarlingError('DISK_FULL', reason))
  }
  async function watch(): Promise<void> {
    const signal = AbortSignal.any([full.signal, ended.signal])
    while (await delay(intervalMs, true, { signal }).catch(() => false)) await check()
  }
  const watching = watch()
  try {
    const result = await work(full.signal)
    await check()
    return result
  } finally {
    ended.abort()
    await watching
    full.signal.throwIfAborted()
  }
}

/** Returns a function that wraps the streams of one copy. They throw `error` before they raise the usage of the blobs' disk too far. */
export function limitStreams(measure: MeasureDisk, maxDiskPercent: number, error: () => Error) {
  let leftBytes = 0
  return async function* (source: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    for await (const chunk of source) {
      // The store discards the blobs that it already has, so only a measurement shows what is left.
      if (leftBytes < chunk.length)
        leftBytes = Math.min(spareBytes(await measure(), maxDiskPercent), chunk.length + stepBytes)
      leftBytes -= chunk.length
      if (leftBytes < 0) throw error()
      yield chunk
    }
  }
}
