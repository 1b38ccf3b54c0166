import { readFileSync } from 'node:fs'

/** The memory that the kernel cannot reclaim. Without /proc, it falls back to resident memory. */
export function anonymousBytes(): number {
  try {
    const [, kib] = /^RssAnon:\s+(\d+)/m.exec(readFileSync('/proc/self/status', 'latin1')) ?? []
    if (kib !== undefined) return 1024 * Number(kib)
  } catch {
    // /proc is not mounted or not readable.
  }
  return process.memoryUsage.rss()
}

/**
 * Returns a function that gives the free pages inside malloc's arenas back to the kernel. By itself, glibc only shrinks an
 * arena from its end. Undefined if that is impossible: `node:ffi` is optional in Node.js, and musl has no `malloc_trim`.
 */
export function findTrim(): (() => void) | undefined {
  // The warning that node:ffi is experimental would break the JSON log.
  const { emitWarning } = process
  process.emitWarning = () => {}
  try {
    const libc = process.getBuiltinModule('node:ffi').dlopen(null, {
      malloc_trim: { arguments: ['u64'], return: 'i32' },
    })
    const trim = () => void libc.functions.malloc_trim(0n)
    trim()
    return trim
  } catch {
    return undefined
  } finally {
    process.emitWarning = emitWarning
  }
}
