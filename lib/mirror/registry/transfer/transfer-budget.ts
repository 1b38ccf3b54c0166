/** A worker's memory budget for prefetched ranges, and its count of running transfers. */
export class TransferBudget {
  #free: number
  #transfers = 0

  constructor(bytes: number) {
    this.#free = bytes
  }

  reserve(bytes: number): boolean {
    if (bytes > this.#free) return false
    this.#free -= bytes
    return true
  }

  release(bytes: number): void {
    this.#free += bytes
  }

  /** A transfer begins (1) or ends (-1). */
  count(change: 1 | -1): void {
    this.#transfers += change
  }

  get transfers(): number {
    return this.#transfers
  }

  get freeBytes(): number {
    return this.#free
  }
}
