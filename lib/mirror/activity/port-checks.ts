import { isReachable, type Member } from '../../base/core/peer.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock } from '../../base/core/ports.ts'

const maxProbes = 8
const timeoutMs = 1500
/** A viewer accepts a result of this age. */
export const freshMs = 30_000
/** Without a viewer, a node checks one peer this long after its start, and then at the interval. */
export const firstCheckMs = 60_000
export const checkIntervalMs = 300_000

export interface PortChecksOptions {
  /** All members, including this node. */
  readonly members: () => readonly Member[]
  /** Returns why a peer's port is unreachable, or undefined. Never rejects. */
  readonly probe: (peer: Member, timeoutMs: number) => Promise<string | undefined>
  /** Whether a peer responds on its p2p port. With `checkPort`, it first checks this node's ports. */
  readonly ping: (peer: Member, checkPort: boolean) => Promise<boolean>
  readonly clock: Clock
}

/**
 * Finds blocked ports before a pull needs them. Each node checks its successor in the order of peer IDs, which
 * covers every node's inbound and outbound firewall at a constant cost. The results never affect routing.
 */
export class PortChecks {
  readonly #options: PortChecksOptions
  readonly #results = new Map<PeerId, { readonly atMs: number; readonly reason: string | undefined }>()
  readonly #running = new Map<PeerId, Promise<void>>()
  #nextCheckMs: number

  constructor(options: PortChecksOptions) {
    this.#options = options
    this.#nextCheckMs = options.clock.monotonicMs() + firstCheckMs
  }

  blocked(): { readonly peerId: PeerId; readonly reason: string }[] {
    return [...this.#results].flatMap(([peerId, { reason }]) =>
      reason === undefined ? [] : { peerId, reason },
    )
  }

  hasOpenPort(): boolean {
    return this.#results.values().some(({ reason }) => reason === undefined)
  }

  /** Runs the checks that are due. While most of the checked ports are blocked, it checks further peers. */
  async tick(): Promise<void> {
    const nowMs = this.#options.clock.monotonicMs()
    const isDue = nowMs >= this.#nextCheckMs
    if (this.#running.size > 0 || (!isDue && this.blocked().length === 0)) return
    if (isDue) this.#nextCheckMs = nowMs + checkIntervalMs
    const peers = this.#successors()
    const live = new Set(peers.map(({ record }) => record.peerId))
    for (const [peerId, { reason }] of this.#results)
      if (!live.has(peerId) || (isDue && reason === undefined)) this.#results.delete(peerId)
    const resultOf = ({ record }: Member) => this.#results.get(record.peerId)
    const blocked = peers
      .filter((peer) => resultOf(peer)?.reason !== undefined)
      .sort((a, b) => (resultOf(a)?.atMs ?? 0) - (resultOf(b)?.atMs ?? 0))
    const further = 2 * blocked.length > this.#results.size ? maxProbes : Number(isDue)
    const unchecked = peers.filter((peer) => resultOf(peer) === undefined).slice(0, further)
    await Promise.all([...blocked.slice(0, maxProbes), ...unchecked].map((peer) => this.#check(peer)))
  }

  /** Checks some peers for a viewer, and has this node's own port checked. */
  async refresh(): Promise<void> {
    const peers = this.#successors()
    await Promise.all([
      ...peers.slice(0, maxProbes).map((peer) => this.checkUnlessFresh(peer)),
      ...peers.slice(-1).map((peer) => this.#options.ping(peer, true)),
    ])
  }

  async checkUnlessFresh(peer: Member): Promise<void> {
    const atMs = this.#results.get(peer.record.peerId)?.atMs ?? Number.NEGATIVE_INFINITY
    if (peer.record.registryPort !== 0 && this.#options.clock.monotonicMs() - atMs >= freshMs)
      await this.#check(peer)
  }

  #successors(): Member[] {
    const ring = this.#options
      .members()
      .filter(({ self, state, record }) => self || (isReachable(state) && record.registryPort !== 0))
      .sort((a, b) => (a.record.peerId < b.record.peerId ? -1 : 1))
    const own = ring.findIndex(({ self }) => self)
    return [...ring.slice(own + 1), ...ring.slice(0, own)]
  }

  #check(peer: Member): Promise<void> {
    const { peerId } = peer.record
    return this.#running.getOrInsertComputed(peerId, () =>
      this.#probe(peer).finally(() => this.#running.delete(peerId)),
    )
  }

  /** A port is blocked only if it fails both before and after a response of its node, which rules out a crash or a restart. */
  async #probe(peer: Member): Promise<void> {
    const { probe, ping, clock } = this.#options
    let reason = await probe(peer, timeoutMs)
    if (reason !== undefined) {
      const startedMs = clock.monotonicMs()
      if (!(await ping(peer, false))) return void this.#results.delete(peer.record.peerId)
      // A congested link delays the ping as much as the probe.
      reason = await probe(peer, timeoutMs + 2 * Math.round(clock.monotonicMs() - startedMs))
    }
    this.#results.set(peer.record.peerId, { atMs: clock.monotonicMs(), reason })
  }
}
