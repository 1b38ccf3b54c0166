import { describeError } from '../../../base/core/errors.ts'
import { TimeoutError, within } from '../../../base/system/within.ts'

export interface BundleFile {
  readonly name: string
  readonly text: string
  /** Explains why the file is truncated or empty. */
  readonly note?: string
}

/** One source of diagnostics. It can produce any number of files. */
export interface BundlePart {
  /** The file or directory name shown in the table of contents. */
  readonly name: string
  readonly read: (signal: AbortSignal) => Promise<string | readonly BundleFile[]>
}

export interface CollectedPart {
  readonly name: string
  readonly files: readonly BundleFile[]
  /** The reason why the part could not be collected. */
  readonly problem: string | undefined
}

export interface Collected {
  readonly parts: readonly CollectedPart[]
  /** A read timed out and may still keep the process alive. */
  readonly late: boolean
}

/** Reads all parts concurrently. A failure or timeout is recorded in that part and does not affect the others. */
export async function collectParts(parts: readonly BundlePart[], timeoutMs: number): Promise<Collected> {
  let late = false
  const collected = await Promise.all(
    parts.map(async ({ name, read }): Promise<CollectedPart> => {
      const ending = new AbortController()
      try {
        const found = await within(timeoutMs, read(ending.signal))
        const files = typeof found === 'string' ? [{ name, text: found }] : found
        return { name, files, problem: files.length === 0 ? 'no files found' : undefined }
      } catch (error) {
        if (!(error instanceof TimeoutError))
          return { name, files: [], problem: describeError(error).split('\n').join('; ') }
        late = true
        ending.abort()
        return { name, files: [], problem: `timed out after ${timeoutMs / 1000} s` }
      }
    }),
  )
  return { parts: collected, late }
}

const maxPartSizeBytes = 8 * 1024 * 1024

/**
 * Formats a JSON array with one entry per line, up to the size limit. Pass `total` if `list` is already
 * truncated.
 */
export function jsonList(name: string, list: readonly unknown[], total = list.length): BundleFile {
  const lines: string[] = []
  let sizeBytes = 0
  for (const entry of list) {
    const line = JSON.stringify(entry)
    sizeBytes += line.length + 2
    if (sizeBytes > maxPartSizeBytes) break
    lines.push(line)
  }
  const text = `[\n${lines.join(',\n')}\n]\n`
  return lines.length >= total
    ? { name, text }
    : { name, text, note: `truncated to the first ${lines.length} of ${total}` }
}

/** Returns the last complete lines that fit into `sizeBytes`. */
export function lastLines(text: string, sizeBytes: number): string {
  if (text.length <= sizeBytes) return text
  const end = text.slice(-sizeBytes)
  return end.slice(end.indexOf('\n') + 1)
}
