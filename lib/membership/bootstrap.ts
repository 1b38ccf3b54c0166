import { backoffMs } from '../core/backoff.ts'
import type { PeerConnector } from '../core/cluster.ts'
import { describeError } from '../core/errors.ts'
import { type Endpoint, formatEndpoint } from '../core/peer.ts'
import type { PeerId } from '../core/peer-id.ts'
import type { Logger, Rng } from '../core/ports.ts'
import { shuffled } from '../core/shuffled.ts'

const connectTimeoutMs = 10_000
/**
 * How long to wait for a bootstrap address before also trying the next. It halves after each timeout. Addresses are
 * tried in turn because one response lists all members, and parallel handshakes would overload a starting cluster.
 */
const firstWaitMs = 1_000
const minWaitMs = 50
/**
 * Extra wait for a host that accepted the connection. It is probably short of CPU, and more handshakes would add load.
 */
const busyWaitMs = 5_000
const maxUnanswered = 32
/** Pause after a successful exchange, to let the member records arrive. */
const recordArrivalMs = 1_000
const maxRemembered = 8
const aloneBackoff = { firstMs: 500, maxMs: 6_000 }
/** Interval for retrying bootstrap addresses. This heals partitions that outlast the retention of dead members. */
const retryIntervalMs = 60_000

export interface BootstrapParts {
  readonly bootstrap: () => Promise<readonly Endpoint[]>
  readonly connector: PeerConnector
  readonly rng: Rng
  readonly logger: Logger
  readonly self: PeerId
  /** Addresses to skip: those of this node and of reachable members. */
  readonly covered: () => ReadonlySet<string>
  /** Member addresses saved by the previous run, tried while no peer is known. */
  readonly remembered: () => readonly (readonly Endpoint[])[]
  /** Whether any other member is live. */
  readonly hasLivePeers: () => boolean
  readonly exchange: (peer: PeerId) => Promise<boolean>
}

/**
 * Joins the cluster by contacting, and periodically retrying, every bootstrap address that has no known live member.
 */
export class Bootstrap {
  readonly #parts: BootstrapParts
  #timer: NodeJS.Timeout | undefined
  #attempt = 0
  #isAlone = true
  #stopped = false

  constructor(parts: BootstrapParts) {
    this.#parts = parts
  }

  start(): void {
    void this.#round()
  }

  /** Stops further attempts. Running attempts end by their own timeouts. */
  stop(): void {
    this.#stopped = true
    clearTimeout(this.#timer)
  }

  async #round(): Promise<void> {
    const { logger, hasLivePeers } = this.#parts
    this.#isAlone = !hasLivePeers()
    const endpoints = await this.#endpoints(this.#isAlone)
    const reached = await this.#askInTurn(endpoints)
    if (this.#stopped) return
    const isAlone = !hasLivePeers()
    if (isAlone && reached === 0 && this.#attempt === 0)
      logger.info({ asked: endpoints.map(formatEndpoint) }, 'no other node found yet; retrying')
    this.#attempt = isAlone ? this.#attempt + 1 : 0
    this.#later(isAlone, reached > 0)
  }

  /**
   * Schedules the next round. After a successful exchange, a quick retry happens only if no member record has arrived.
   */
  #later(isAlone: boolean, hasReached: boolean): void {
    const { rng, hasLivePeers } = this.#parts
    const waitMs =
      (isAlone ? backoffMs(this.#attempt - 1, aloneBackoff) : retryIntervalMs) * (0.5 + rng.next())
    this.#timer = setTimeout(() => {
      if (isAlone && hasReached && hasLivePeers()) this.#later(false, true)
      else this.start()
    }, waitMs)
  }

  async #endpoints(isAlone: boolean): Promise<Endpoint[]> {
    const { bootstrap, covered, logger, remembered, rng } = this.#parts
    let configured: readonly Endpoint[] = []
    try {
      configured = await bootstrap()
    } catch (error) {
      logger.warn({ reason: describeError(error) }, 'failed to resolve the bootstrap addresses')
    }
    const skip = new Set(covered())
    const known = isAlone ? remembered() : []
    const start = Math.floor(rng.next() * Math.max(1, known.length))
    const old = [...known.slice(start), ...known.slice(0, start)].slice(0, maxRemembered).flat()
    const chosen = [...configured, ...old].filter((endpoint) => {
      const text = formatEndpoint(endpoint)
      if (skip.has(text)) return false
      skip.add(text)
      return true
    })
    // Shuffling spreads the load across the bootstrap nodes.
    return shuffled(chosen, rng)
  }

  /** Returns the number of addresses that responded, once every attempt has finished. */
  async #askInTurn(endpoints: readonly Endpoint[]): Promise<number> {
    const { covered } = this.#parts
    const asked = new Set<Promise<boolean>>()
    let answers = 0
    let patienceMs = firstWaitMs
    for (const [index, endpoint] of endpoints.entries()) {
      if (this.#stopped) break
      if (covered().has(formatEndpoint(endpoint))) continue
      while (asked.size >= maxUnanswered) await Promise.race(asked)
      const host = { isReached: false }
      const asking = this.#ask(endpoint, () => {
        host.isReached = true
      })
      asked.add(asking)
      void asking.then((answered) => {
        asked.delete(asking)
        if (answered) answers++
      })
      if (index === endpoints.length - 1) break
      let answered = await this.#within(patienceMs, asking)
      if (answered === undefined && host.isReached) answered = await this.#within(busyWaitMs, asking)
      if (answered === undefined) patienceMs = Math.max(minWaitMs, patienceMs / 2)
      else if (answered) await this.#pause(recordArrivalMs)
    }
    await Promise.all(asked)
    return answers
  }

  /** Returns undefined on timeout. */
  async #within(patienceMs: number, asking: Promise<boolean>): Promise<boolean | undefined> {
    const answered = await Promise.race([asking, this.#pause(patienceMs)])
    clearTimeout(this.#timer)
    return answered
  }

  /** Waits for `meanMs` with ±50% jitter. */
  #pause(meanMs: number): Promise<undefined> {
    return new Promise((resolve) => {
      this.#timer = setTimeout(resolve, meanMs * (0.5 + this.#parts.rng.next()), undefined)
    })
  }

  async #ask(endpoint: Endpoint, onReached: () => void): Promise<boolean> {
    const { connector, exchange, logger, self } = this.#parts
    try {
      const peer = await connector.connect(endpoint, connectTimeoutMs, onReached)
      if (peer === self || !(await exchange(peer))) return false
      if (this.#isAlone) logger.info({ through: formatEndpoint(endpoint) }, 'joined the cluster')
      this.#isAlone = false
      return true
    } catch (error) {
      const fields = { endpoint: formatEndpoint(endpoint), reason: describeError(error) }
      logger.debug(fields, 'a bootstrap address did not respond')
      return false
    }
  }
}
