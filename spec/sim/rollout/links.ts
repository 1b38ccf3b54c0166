import type { VirtualTime } from './virtual-time.ts'

/** TCP's initial congestion window. */
const initialWindowBytes = 14_600

/** One direction of a link. */
export class Link {
  bytesPerSecond: number
  /** The state of the current allocation: the unassigned bytes, and the flows that have no rate yet. */
  freeBytes = 0
  flows = 0
  /** The number of those flows for which this link is the narrowest. */
  limited = 0

  constructor(bytesPerSecond: number) {
    this.bytesPerSecond = bytesPerSecond
  }
}

/** A TCP connection, whose window doubles with each round trip. */
export class Connection {
  readonly links: readonly Link[]
  readonly roundTripMs: number
  windowBytes = initialWindowBytes

  constructor(links: readonly Link[], roundTripMs: number) {
    this.links = links
    this.roundTripMs = roundTripMs
  }
}

export interface Flow {
  readonly connection: Connection
  /** The bytes that the sender has and the receiver accepts now. */
  demand(): number
  deliver(bytes: number): void
}

interface Share {
  readonly flow: Flow
  readonly demand: number
  /** The bytes that the path and the window allow in this step. */
  allowed: number
}

/** Moves data in fixed steps of time, and shares each link among its flows with max-min fairness. */
export class Flows {
  readonly #time: VirtualTime
  readonly #stepMs: number
  readonly #flows = new Set<Flow>()
  #isRunning = false

  constructor(time: VirtualTime, stepMs: number) {
    this.#time = time
    this.#stepMs = stepMs
  }

  add(flow: Flow): void {
    this.#flows.add(flow)
    if (!this.#isRunning) this.#time.after(this.#stepMs, () => this.#step())
    this.#isRunning = true
  }

  delete(flow: Flow): void {
    this.#flows.delete(flow)
  }

  #step(): void {
    const shares: Share[] = []
    for (const flow of this.#flows) {
      const demand = flow.demand()
      if (demand > 0) shares.push({ flow, demand, allowed: 0 })
    }
    this.#allocate(shares)
    for (const { flow, demand, allowed } of shares) {
      const bytes = Math.min(demand, Math.ceil(allowed))
      flow.connection.windowBytes += bytes
      if (this.#flows.has(flow)) flow.deliver(bytes)
    }
    this.#isRunning = this.#flows.size > 0
    if (this.#isRunning) this.#time.after(this.#stepMs, () => this.#step())
  }

  /** Progressive filling. A flow is settled once it needs no more than its share, or its link limits all of that link's flows. */
  #allocate(shares: readonly Share[]): void {
    const shareOf = ({ freeBytes, flows }: Link) => Math.max(1e-6, freeBytes / flows)
    const windowOf = ({ windowBytes, roundTripMs }: Connection) => (windowBytes * this.#stepMs) / roundTripMs
    for (const { flow } of shares) {
      for (const link of flow.connection.links) {
        link.freeBytes = (link.bytesPerSecond * this.#stepMs) / 1000
        link.flows++
      }
    }
    for (let open = shares; open.length > 0;) {
      for (const { flow } of open) for (const link of flow.connection.links) link.limited = 0
      for (const share of open) {
        const { connection } = share.flow
        share.allowed = windowOf(connection)
        for (const link of connection.links) share.allowed = Math.min(share.allowed, shareOf(link))
        if (share.demand <= share.allowed) continue
        for (const link of connection.links) if (shareOf(link) === share.allowed) link.limited++
      }
      const [settled, rest]: [Share[], Share[]] = [[], []]
      for (const share of open) {
        const { flow, demand, allowed } = share
        const isFinal =
          demand <= allowed ||
          allowed === windowOf(flow.connection) ||
          flow.connection.links.some((link) => link.limited === link.flows)
        ;(isFinal ? settled : rest).push(share)
      }
      for (const { flow, demand, allowed } of settled) {
        for (const link of flow.connection.links) {
          link.freeBytes -= Math.min(demand, allowed)
          link.flows--
        }
      }
      open = rest
    }
  }
}
