import {
  type Endpoint,
  formatEndpoint,
  isReachable,
  type Member,
  type MemberRecord,
} from '../../base/core/peer.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock } from '../../base/core/ports.ts'
import type { MemberView } from './machine/events.ts'
import type { MembershipMachine } from './machine/machine.ts'
import type { SignedRecord } from './machine/record.ts'

/** Presents the member table to the rest of the node, adding wall-clock times, addresses and the `self` flag. */
export class MembersView {
  readonly #machine: MembershipMachine
  readonly #clock: Clock
  readonly #self: PeerId
  readonly #endpointsOf: (record: MemberRecord) => readonly Endpoint[]

  constructor(
    machine: MembershipMachine,
    clock: Clock,
    self: PeerId,
    endpointsOf: (record: MemberRecord) => readonly Endpoint[] = ({ p2p }) => p2p,
  ) {
    this.#machine = machine
    this.#clock = clock
    this.#self = self
    this.#endpointsOf = endpointsOf
  }

  self(): Member {
    const member = this.get(this.#self)
    if (member === undefined) throw new Error('a node is always a member of its own table')
    return member
  }

  get(peerId: PeerId): Member | undefined {
    const view = this.#machine.get(peerId)
    return view === undefined ? undefined : this.of(view)
  }

  all(): Member[] {
    return [...this.#machine.members()].map((view) => this.of(view))
  }

  /** Returns the members that can serve requests, excluding this node. */
  reachable(): Member[] {
    return this.all().filter((member) => isReachable(member.state) && !member.self)
  }

  /** Addresses of this node and of all that are reachable, as `host:port`. */
  liveAddresses(): Set<string> {
    const live = this.all().filter((member) => isReachable(member.state))
    return new Set(live.flatMap(({ record }) => record.p2p.map(formatEndpoint)))
  }

  of({ signed, state, incarnation, rttMs, sinceMs }: MemberView): Member {
    const { record } = signed
    const ageMs = Math.max(0, this.#clock.monotonicMs() - sinceMs)
    const self = record.peerId === this.#self
    const endpoints = this.#endpointsOf(record)
    return { record, endpoints, state, incarnation, sinceMs: this.#clock.wallMs() - ageMs, rttMs, self }
  }
}

/** Returns the hash of a record's registry list, in hex. */
export function registriesHashOf({ record }: Pick<SignedRecord, 'record'>): string {
  return Buffer.from(record.registriesHash).toString('hex')
}
