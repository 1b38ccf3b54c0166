import { stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'

/** Two writes within one clock tick can leave the same mtime. */
const clockTickMs = 100

/** Detects writes to containerd's metadata database, some of which emit no event. */
export class MetadataChanges {
  readonly #file: string | undefined
  #seenMs: number | undefined

  constructor(contentPath: string | undefined) {
    this.#file = contentPath && join(dirname(contentPath), 'io.containerd.metadata.v1.bolt', 'meta.db')
  }

  /** Whether the database may have changed since the last call. Always true if it is inaccessible. */
  async take(): Promise<boolean> {
    const changedMs =
      this.#file === undefined ? undefined : (await stat(this.#file).catch(() => undefined))?.mtimeMs
    if (changedMs !== undefined && changedMs === this.#seenMs) return false
    this.#seenMs = Date.now() - (changedMs ?? 0) > clockTickMs ? changedMs : undefined
    return true
  }
}
