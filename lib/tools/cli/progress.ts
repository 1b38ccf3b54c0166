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

/**
 * Creates a line on standard error that updates in place. `end` erases it.
 * @param log takes the terminal's place if there is none, and receives at most one line in each interval
 */
export function createProgressLine(log?: { note(line: string): void; readonly intervalMs: number }) {
  let shown = ''
  let notedMs = performance.now()
  function show(line: string): void {
    if (line === shown) return
    shown = line
    if (canRewrite(process.stderr)) return void process.stderr.write(`\r\u001b[K${line}`)
    if (log === undefined || line === '' || performance.now() - notedMs < log.intervalMs) return
    notedMs = performance.now()
    log.note(line)
  }
  return { show, end: () => show('') }
}

/** Creates the progress line of an archive. It prints nothing unless standard error is a terminal. */
export function createImportProgress(what: string) {
  const startedMs = performance.now()
  const line = createProgressLine()
  return {
    show(progress: ImportProgress): void {
      const rate = progress.readBytes / Math.max(0.001, (performance.now() - startedMs) / 1000)
      line.show(`${what}: ${progressText(progress, rate)}`)
    },
    end: line.end,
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
