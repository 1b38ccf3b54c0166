import type { ImportProgress } from '../../base/archive/import-archive.ts'
import { formatSize } from '../../base/core/units.ts'
import { canRewrite } from './terminal.ts'

/** Work that finishes within this time shows no progress line. */
const quickMs = 700

/** `63.9 MiB of 1.2 GiB, 3 images, 120 MiB/s` */
export function progressText(
  { readBytes, totalBytes, images }: ImportProgress,
  bytesPerSecond: number,
): string {
  return [
    totalBytes === 0 ? formatSize(readBytes) : `${formatSize(readBytes)} of ${formatSize(totalBytes)}`,
    ...(images === undefined ? [] : [`${images} ${images === 1 ? 'image' : 'images'}`]),
    `${formatSize(Math.round(bytesPerSecond))}/s`,
  ].join(', ')
}

/** Creates a progress line that updates in place. It prints nothing unless standard error is a terminal. */
export function createProgressLine(what: string, terminal = canRewrite(process.stderr)) {
  const startedMs = performance.now()
  return {
    show(progress: ImportProgress): void {
      if (!terminal) return
      const rate = progress.readBytes / Math.max(0.001, (performance.now() - startedMs) / 1000)
      process.stderr.write(`\r\u001b[K${what}: ${progressText(progress, rate)}`)
    },
    end(): void {
      if (terminal) process.stderr.write('\r\u001b[K')
    },
  }
}

/** Shows the elapsed time on a terminal, such as `checking: 4 s`, until `work` settles. */
export async function showWaiting<T>(what: string, work: Promise<T>): Promise<T> {
  if (!canRewrite(process.stderr)) return work
  const startedMs = performance.now()
  let shown = false
  // Leave the cursor at the start of the line, so that other output overwrites the progress text.
  const timer = setInterval(() => {
    shown = true
    process.stderr.write(`\r\u001b[K${what}: ${Math.round((performance.now() - startedMs) / 1000)} s\r`)
  }, quickMs)
  try {
    return await work
  } finally {
    clearInterval(timer)
    if (shown) process.stderr.write('\r\u001b[K')
  }
}
