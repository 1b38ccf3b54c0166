import type { Clock, Rng } from '../../lib/base/core/ports.ts'
import { EventQueue } from './event-queue.ts'
import { seededRng } from './random.ts'

/**
 * The network model. Rates are in [0, 1]. Latency is uniform between its limits, plus an optional exponential tail that
 * reorders datagrams. Omitted costs are zero.
 */
export interface NetworkModel {
  readonly lossRate: number
  readonly duplicateRate: number
  readonly minDelayMs: number
  readonly maxDelayMs: number
  /** Mean of the exponential latency tail. */
  readonly tailMs?: number
  /** Uplink of each node. */
  readonly bytesPerMs?: number
  /** CPU cost of a datagram for its sender and its receiver, each of which has one core. */
  readonly cpu?: { readonly sendMs: number; readonly receiveMs: number }
}

/** A node's resource usage. */
export interface Spending {
  datagrams: number
  /** Includes datagram payloads and the amounts added by `charge`. */
  bytes: number
  cpuMs: number
}

export const calmNetwork: NetworkModel = { lossRate: 0, duplicateRate: 0, minDelayMs: 0.2, maxDelayMs: 2 }

/**
 * `up` is running. `paused` is stopped by SIGSTOP, so its events queue up. `killed` is a dead process whose host
 * refuses connections. `vanished` is an unreachable host.
 */
export type NodeCondition = 'up' | 'paused' | 'killed' | 'vanished'

/** The result of a TCP connection attempt. */
export type ConnectOutcome = 'answered' | 'accepted' | 'refused' | 'silent'

type Receiver = (from: string, bytes: Uint8Array) => void

interface SimNode {
  receive: Receiver
  condition: NodeCondition
  /** Set after a restart, so that events scheduled for the previous run are dropped. */
  isOver: boolean
  monotonicOffsetMs: number
  wallOffsetMs: number
  /** The times until which the node's CPU and uplink are busy. */
  busyUntilMs: number
  linkFreeMs: number
  readonly spent: Spending
  /** Events queued while the node was paused or busy. Unprocessed ones start at `handledOfBacklog`. */
  backlog: (() => void)[]
  handledOfBacklog: number
  /** Number of datagrams in the backlog. */
  buffered: number
}

const epochMs = Date.UTC(2030, 0, 1)
/** Capacity of the socket buffer of a paused or busy process. Further datagrams are dropped. */
const socketBacklog = 256

/**
 * Virtual time and a network for deterministic simulations. It is single-threaded, never sleeps, and derives
 * all randomness from `seed`. Nodes have string names. Messages are bytes, so they pass through the
 * production encoders.
 */
export class SimKernel {
  readonly seed: number
  /** For the scenario and the network; nodes draw from `fork()`. */
  readonly rng: Rng
  network: NetworkModel
  readonly #queue = new EventQueue<SimNode>()
  readonly #nodes = new Map<string, SimNode>()
  /** Blocked directions, as `from→to`. */
  readonly #cuts = new Set<string>()
  #sideOf: ReadonlyMap<string, number> | undefined
  #nowMs = 0
  #handled = 0

  constructor(seed: number, network: NetworkModel = calmNetwork) {
    this.seed = seed
    this.rng = seededRng(seed)
    this.network = network
  }

  /** Global virtual time. A node's own clock is `clockOf(node)`. */
  nowMs(): number {
    return this.#nowMs
  }

  /** The number of events handled so far. */
  get handled(): number {
    return this.#handled
  }

  /** Creates an independent generator, so that one node's draws do not affect another's. */
  fork(): Rng {
    return seededRng(Math.floor(this.rng.next() * 2 ** 32))
  }

  /** Runs `action` at a global virtual time, or as soon as possible if that time has passed. */
  schedule(atMs: number, action: () => void): void {
    this.#queue.push(Math.max(atMs, this.#nowMs), action)
  }

  /** Sets a node's timer, which waits while the node is paused and is dropped if it dies. */
  scheduleFor(node: string, afterMs: number, action: () => void): void {
    this.#queue.push(this.#nowMs + Math.max(0, afterMs), action, this.#node(node))
  }

  /** Starts or restarts a node, setting its condition to `up`. */
  boot(node: string, receive: Receiver): void {
    const known = this.#nodes.get(node)
    if (known !== undefined) known.isOver = true
    this.#nodes.set(node, {
      receive,
      condition: 'up',
      isOver: false,
      monotonicOffsetMs: this.rng.next() * 1e6,
      wallOffsetMs: known?.wallOffsetMs ?? 0,
      busyUntilMs: 0,
      linkFreeMs: 0,
      spent: known?.spent ?? { datagrams: 0, bytes: 0, cpuMs: 0 },
      backlog: [],
      handledOfBacklog: 0,
      buffered: 0,
    })
  }

  /** Stops a node. Continue a paused node with `resume`, and restart any other with `boot`. */
  halt(node: string, condition: Exclude<NodeCondition, 'up'>): void {
    const state = this.#node(node)
    state.condition = condition
    if (condition !== 'paused') this.#clearBacklog(state)
  }

  resume(node: string): void {
    const state = this.#node(node)
    if (state.condition !== 'paused') return
    state.condition = 'up'
    this.#queue.push(this.#nowMs, () => this.#catchUp(state))
  }

  spentBy(node: string): Spending {
    return this.#node(node).spent
  }

  /** Charges stream traffic to a node's uplink and CPU. */
  charge(node: string, bytes: number, cpuMs: number): void {
    const { spent } = this.#node(node)
    spent.bytes += bytes
    if (cpuMs > 0) this.occupy(node, cpuMs)
    spent.cpuMs += cpuMs
  }

  /** Simulates CPU steal time, during which timers and datagrams are queued. */
  occupy(node: string, durationMs: number): void {
    const state = this.#node(node)
    state.busyUntilMs = Math.max(state.busyUntilMs, this.#nowMs) + durationMs
  }

  conditionOf(node: string): NodeCondition {
    return this.#node(node).condition
  }

  clockOf(node: string): Clock {
    return {
      monotonicMs: () => this.#nowMs + this.#node(node).monotonicOffsetMs,
      wallMs: () => epochMs + this.#nowMs + this.#node(node).wallOffsetMs,
    }
  }

  /** Moves both clocks forward, as after a suspension. Only the wall clock can move backward. */
  jumpClock(node: string, jump: { monotonicMs?: number; wallMs?: number }): void {
    const state = this.#node(node)
    state.monotonicOffsetMs += Math.max(0, jump.monotonicMs ?? 0)
    state.wallOffsetMs += jump.wallMs ?? 0
  }

  /** Cuts one direction only. */
  cut(from: string, to: string): void {
    this.#cuts.add(`${from}→${to}`)
  }

  mend(from: string, to: string): void {
    this.#cuts.delete(`${from}→${to}`)
  }

  /** Allows traffic only within each group. Unlisted nodes form one additional group. */
  partition(groups: readonly (readonly string[])[]): void {
    this.#sideOf = new Map(groups.flatMap((group, side) => group.map((node) => [node, side] as const)))
  }

  /** Ends the partition and every cut. */
  healAll(): void {
    this.#sideOf = undefined
    this.#cuts.clear()
  }

  /** Is there a path in this direction? The receiver's condition does not matter. */
  isOpen(from: string, to: string): boolean {
    if (this.#sideOf !== undefined && this.#sideOf.get(from) !== this.#sideOf.get(to)) return false
    return this.#cuts.size === 0 || !this.#cuts.has(`${from}→${to}`)
  }

  /** Sends a datagram, which may be lost, duplicated, delayed or reordered. */
  send(from: string, to: string, bytes: Uint8Array): void {
    const departsMs = this.#depart(this.#node(from), bytes.length)
    const copies = this.rng.next() < this.network.duplicateRate ? 2 : 1
    for (let copy = 0; copy < copies; copy++) {
      if (this.rng.next() < this.network.lossRate || !this.isOpen(from, to)) continue
      this.schedule(departsMs + this.delayMs(), () => {
        const state = this.#nodes.get(to)
        if (state === undefined || !this.isOpen(from, to)) return
        this.#receive(state, () => {
          this.#charge(state, this.network.cpu?.receiveMs)
          state.receive(from, bytes)
        })
      })
    }
  }

  /** Samples the network latency. */
  delayMs(): number {
    const { minDelayMs, maxDelayMs, tailMs } = this.network
    const tail = tailMs === undefined ? 0 : -tailMs * Math.log(1 - this.rng.next())
    return minDelayMs + this.rng.next() * (maxDelayMs - minDelayMs) + tail
  }

  /** Returns the current outcome of a TCP request. Packet loss is ignored because TCP retransmits. */
  connect(from: string, to: string): ConnectOutcome {
    const state = this.#nodes.get(to)
    if (state === undefined || !this.isOpen(from, to) || !this.isOpen(to, from)) return 'silent'
    if (state.condition === 'vanished') return 'silent'
    if (state.condition === 'killed') return 'refused'
    return state.condition === 'paused' ? 'accepted' : 'answered'
  }

  /** Runs the simulation until the global virtual time `untilMs`. */
  run(untilMs: number): void {
    for (
      let next = this.#queue.nextMs();
      next !== undefined && next <= untilMs;
      next = this.#queue.nextMs()
    ) {
      const entry = this.#queue.pop()
      if (entry === undefined) break
      this.#nowMs = entry.atMs
      this.#handled++
      if (entry.owner === undefined) entry.run()
      else this.#runOn(entry.owner, entry.run)
    }
    this.#nowMs = Math.max(this.#nowMs, untilMs)
  }

  /** Returns the time at which the datagram leaves the node. */
  #depart(state: SimNode, sizeBytes: number): number {
    const { cpu, bytesPerMs } = this.network
    state.spent.datagrams += 1
    state.spent.bytes += sizeBytes
    this.#charge(state, cpu?.sendMs)
    const readyMs = Math.max(this.#nowMs, state.busyUntilMs)
    if (bytesPerMs === undefined) return readyMs
    state.linkFreeMs = Math.max(readyMs, state.linkFreeMs) + sizeBytes / bytesPerMs
    return state.linkFreeMs
  }

  #charge(state: SimNode, durationMs: number | undefined): void {
    if (durationMs === undefined) return
    state.spent.cpuMs += durationMs
    state.busyUntilMs = Math.max(state.busyUntilMs, this.#nowMs) + durationMs
  }

  #receive(state: SimNode, action: () => void): void {
    if (this.#isFree(state)) action()
    else if (state.buffered < socketBacklog) {
      state.buffered++
      this.#runOn(state, () => {
        state.buffered--
        action()
      })
    }
  }

  #runOn(state: SimNode, action: () => void): void {
    if (this.#isFree(state)) action()
    else if (!state.isOver && (state.condition === 'up' || state.condition === 'paused'))
      this.#defer(state, action)
  }

  #isFree(state: SimNode): boolean {
    if (state.isOver || state.condition !== 'up') return false
    return state.busyUntilMs <= this.#nowMs && state.backlog.length === 0
  }

  /** Schedules a single wake-up that processes the backlog in order once the CPU is free. */
  #defer(state: SimNode, action: () => void): void {
    state.backlog.push(action)
    if (state.backlog.length === 1 && state.condition === 'up') this.#wakeLater(state)
  }

  #wakeLater(state: SimNode): void {
    this.#queue.push(state.busyUntilMs, () => this.#catchUp(state))
  }

  /** A paused node processes its backlog when it resumes. */
  #catchUp(state: SimNode): void {
    while (state.condition === 'up' && !state.isOver && state.handledOfBacklog < state.backlog.length) {
      if (state.busyUntilMs > this.#nowMs) {
        this.#wakeLater(state)
        return
      }
      state.backlog[state.handledOfBacklog++]!()
    }
    if (state.handledOfBacklog === state.backlog.length) this.#clearBacklog(state)
  }

  #clearBacklog(state: SimNode): void {
    state.backlog = []
    state.handledOfBacklog = 0
  }

  #node(node: string): SimNode {
    const state = this.#nodes.get(node)
    if (state === undefined) throw new Error(`there is no node ${node}`)
    return state
  }
}
