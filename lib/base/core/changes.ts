/** Beyond this many keys, a complete pass is no more work. */
const maxKeys = 4096

/** The keys of the facts that have changed. Undefined if any fact may have. */
export type Changed = ReadonlySet<string> | undefined

export const affects = (changed: Changed, keys: readonly string[]): boolean =>
  changed === undefined || keys.some((key) => changed.has(key))

/** Collects changes, so that the next pass can skip everything else. The first pass is complete. */
export class Changes {
  #keys: Set<string> | undefined

  /** @param keys undefined requires a complete pass */
  add(keys: Iterable<string> | undefined): void {
    for (const key of keys ?? []) this.#keys?.add(key)
    if (keys === undefined || (this.#keys?.size ?? 0) > maxKeys) this.#keys = undefined
  }

  take(): Changed {
    const keys = this.#keys
    this.#keys = new Set()
    return keys
  }
}
