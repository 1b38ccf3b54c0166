import { BlockList, type SocketAddress } from 'node:net'

/** A rate limiter in the form of a `BlockList`, which Node checks before it allocates a socket for a connection. */
export class RateBlockList extends BlockList {
  readonly #isRateLimited: (host: string) => boolean

  constructor(isRateLimited: (host: string) => boolean) {
    super()
    this.#isRateLimited = isRateLimited
  }

  override check(address: string | SocketAddress): boolean {
    return this.#isRateLimited(typeof address === 'string' ? address : address.address)
  }
}
