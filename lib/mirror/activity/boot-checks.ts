import {
  type BootObstacle,
  type BootRoute,
  bootObstacle,
  needsPeerPorts,
} from '../../base/core/boot-route.ts'
import { toCandidate } from '../../base/core/candidate.ts'
import { isReachable, type Member } from '../../base/core/peer.ts'
import { shareRunning } from '../../base/system/shared-reads.ts'
import { checkIntervalMs, firstCheckMs, freshMs, PortChecks, type PortChecksOptions } from './port-checks.ts'

const addressTimeoutMs = 1500

export interface BootChecksOptions extends Omit<PortChecksOptions, 'probe'> {
  /** The nodes share their settings, so this is also the port of each peer. */
  readonly port: number
  readonly read: () => Promise<BootRoute | undefined>
  /** Returns why none of a node's addresses leads to a boot listener, or undefined. Never rejects. */
  readonly probe: (
    hosts: readonly string[],
    port: number,
    caPem: string,
    timeoutMs: number,
  ) => Promise<string | undefined>
}

/** Keeps testing the way that a new node would take from this node's place: the entry's address, and the other nodes' boot ports. */
export class BootChecks {
  readonly #options: BootChecksOptions
  readonly #peers: PortChecks
  #route: BootRoute | undefined
  /** The last test of `#route.address`. */
  #tested: { readonly atMs: number; readonly fault: string | undefined } | undefined
  readonly #test = shareRunning(() => this.#probeAddress())
  readonly #firstCheckMs: number

  constructor(options: BootChecksOptions) {
    const { port, probe, clock } = options
    this.#options = options
    this.#firstCheckMs = clock.monotonicMs() + firstCheckMs
    this.#peers = new PortChecks({
      ...options,
      probe: (peer, timeoutMs) =>
        probe(toCandidate(peer).peer.addresses, port, this.#route?.caPem ?? '', timeoutMs),
    })
  }

  /** Undefined while the entry is known to work. */
  obstacle(): BootObstacle | undefined {
    const peers = this.#options.members().filter(({ self, state }) => !self && isReachable(state))
    const names = new Map(peers.map(({ record }) => [record.peerId, record.name]))
    const blocked = this.#peers
      .blocked()
      .flatMap(({ peerId, reason }) => (names.has(peerId) ? { node: names.get(peerId) ?? '', reason } : []))
    return bootObstacle(this.#route, {
      port: this.#options.port,
      address: this.#tested,
      hasPeers: peers.length > 0,
      isPeerReached: this.#peers.hasOpenPort(),
      blocked,
    })
  }

  /** Runs the checks that are due. A failed one is repeated each time. */
  async tick(): Promise<void> {
    await this.#read()
    const isStarting = this.#tested === undefined && this.#options.clock.monotonicMs() < this.#firstCheckMs
    await Promise.all([
      needsPeerPorts(this.#route) && this.#peers.tick(),
      !isStarting && this.#testAddress(this.#tested?.fault === undefined ? checkIntervalMs : 0),
    ])
  }

  /** Updates the results for a viewer. */
  async refresh(): Promise<void> {
    await this.#read()
    await Promise.all([needsPeerPorts(this.#route) && this.#peers.refresh(), this.#testAddress(freshMs)])
  }

  /** Checks the port of a peer that has a viewer. */
  async checkUnlessFresh(peer: Member): Promise<void> {
    if (needsPeerPorts(this.#route)) await this.#peers.checkUnlessFresh(peer)
  }

  async #read(): Promise<void> {
    const route = await this.#options.read()
    if (JSON.stringify(route) === JSON.stringify(this.#route)) return
    this.#route = route
    this.#tested = undefined
  }

  #testAddress(maxAgeMs: number): Promise<void> | undefined {
    const ageMs = this.#options.clock.monotonicMs() - (this.#tested?.atMs ?? Number.NEGATIVE_INFINITY)
    return ageMs < maxAgeMs ? undefined : this.#test()
  }

  /** One failure is not enough, because the address may have led to a pod that was just stopping. */
  async #probeAddress(): Promise<void> {
    const { probe, clock } = this.#options
    const route = this.#route
    if (route?.address === undefined) return
    const { host, port } = route.address
    const attempt = () => probe([host], port, route.caPem, addressTimeoutMs)
    const fault = (await attempt()) && (await attempt())
    if (route === this.#route) this.#tested = { atMs: clock.monotonicMs(), fault }
  }
}
