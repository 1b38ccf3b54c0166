import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

type Collection = 'minor' | 'major'

let collect: ((collection: Collection) => void) | undefined

/**
 * Forces a garbage collection to release off-heap memory, whose size V8 misjudges. A minor collection takes under a
 * millisecond, and a major one tens of milliseconds.
 */
export function collectGarbage(collection: Collection): void {
  collect ??= findCollector()
  collect(collection)
}

/** Obtains `gc` without a command-line flag: V8 exposes it to any context created while `--expose-gc` is set. */
function findCollector(): (collection: Collection) => void {
  setFlagsFromString('--expose-gc')
  try {
    const gc: unknown = runInNewContext('globalThis.gc')
    return typeof gc === 'function'
      ? (type) => gc(type === 'major' ? { type, flavor: 'last-resort' } : { type })
      : () => {}
  } finally {
    setFlagsFromString('--no-expose-gc')
  }
}
