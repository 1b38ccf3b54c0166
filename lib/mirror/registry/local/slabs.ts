import { BufferPool } from '../buffer-pool.ts'

/** Fewer reads and writes halve the CPU time compared with 256 KiB buffers. */
const slabSizeBytes = 2 ** 20
const maxIdle = 4

/** Buffers for serving local blobs. Up to `maxUsers` concurrent responses get large buffers, and the rest get small ones. */
export class Slabs {
  /** Buffers of one block. */
  readonly small: BufferPool
  readonly #large = new BufferPool(slabSizeBytes, maxIdle)
  readonly #maxUsers: number
  #users = 0

  constructor(small: BufferPool, maxUsers: number) {
    this.small = small
    this.#maxUsers = maxUsers
  }

  /** Runs `work` with the pool that suits a response of `sizeBytes`. */
  async use<T>(sizeBytes: number, work: (pool: BufferPool) => Promise<T>): Promise<T> {
    if (sizeBytes <= slabSizeBytes / 2 || this.#users >= this.#maxUsers) return work(this.small)
    this.#users++
    try {
      return await work(this.#large)
    } finally {
      this.#users--
    }
  }
}
