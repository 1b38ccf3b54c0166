// Detects a second node that manages the same `certs.d`, as with a directory that kind mounts into all of its nodes.

/** The node that yields replaces the files at this interval. That ends its wait if the other one is gone, and shows it the conflict. */
const retryMs = 30_000
/** A conflict ends once no such retry has been seen for this long. */
const forgetMs = 75_000

export interface SharedState {
  /** The other node. */
  readonly conflict: string | undefined
  /** This node must leave the files alone for now, so that the two do not keep replacing them. */
  readonly yields: boolean
}

/** Files of another node may come from a backup or a machine image. They are a conflict only if they return after they were replaced. */
export class SharedDirectory {
  #other: { readonly node: string; readonly seenMs: number; readonly isConflict: boolean } | undefined
  #isReplaced = false
  #wroteMs = Number.NEGATIVE_INFINITY

  /**
   * Call this before each update.
   * @param others the nodes whose files are in the directory
   * @param nowMs monotonic
   */
  observe(own: string, others: readonly string[], nowMs: number): SharedState {
    if (this.#other !== undefined && nowMs - this.#other.seenMs > forgetMs) this.#other = undefined
    const [node] = others
    if (node !== undefined) {
      const isConflict = this.#other !== undefined && (this.#other.isConflict || this.#isReplaced)
      this.#other = { node, seenMs: nowMs, isConflict }
      this.#isReplaced = false
    }
    const conflict = this.#other?.isConflict ? this.#other.node : undefined
    const yields =
      conflict !== undefined && node !== undefined && own > node && nowMs - this.#wroteMs < retryMs
    return { conflict, yields }
  }

  /** Call this after an update that has succeeded in every directory. */
  updated(nowMs: number): void {
    this.#isReplaced = true
    this.#wroteMs = nowMs
  }
}
