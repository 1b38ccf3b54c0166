import type { PeerId } from '../../../base/core/peer-id.ts'
import type { Progress } from './messages.ts'

/** A node in a flight, as its steward sees it. */
export interface Participant {
  readonly peerId: PeerId
  zone: string
  /** The maximum number of children. */
  slots: number
  /** It has claimed the blob ahead of its containerd. */
  cannotLead: boolean
  /** How often this steward has moved it to another parent. */
  moves: number
  progress: Progress
  /** The source of its bytes; undefined for a root, and for a participant whose parent is gone. */
  parent: Participant | undefined
  readonly children: Set<Participant>
  /** The number of hops to the root. */
  depth: number
  /** The participant leads or holds the complete blob, so it needs no parent. */
  root: boolean
  /** The participant is known only as a holder or as its image's leader, and sends no reports. */
  silent: boolean
  heardMs: number
  /** Time of this steward's last verdict for it, or of the start of its trial. */
  decidedMs: number
  /** The ID of its last claim, which may arrive more than once. */
  claimId: number | undefined
  /** When it last became the child of each of its parents. */
  readonly followedMs: Map<PeerId, number>
  /** Children that reported it lost since its last message. */
  lossReports: number
  /** Parents that it has lost. */
  readonly lost: Set<PeerId>
}

/**
 * The distribution tree of one flight. Invariant "no cycle": `attach` refuses a parent that is a descendant, so every path to a root is
 * finite.
 */
export class FlightTree {
  readonly #participants = new Map<PeerId, Participant>()

  get size(): number {
    return this.#participants.size
  }

  get(peerId: PeerId): Participant | undefined {
    return this.#participants.get(peerId)
  }

  all(): Iterable<Participant> {
    return this.#participants.values()
  }

  add(peerId: PeerId, nowMs: number): Participant {
    const participant: Participant = {
      peerId,
      zone: '',
      slots: 0,
      moves: 0,
      cannotLead: false,
      progress: { state: 'absent', offset: 0, sizeBytes: undefined },
      parent: undefined,
      children: new Set(),
      depth: 0,
      root: false,
      silent: false,
      heardMs: nowMs,
      decidedMs: Number.NEGATIVE_INFINITY,
      claimId: undefined,
      followedMs: new Map(),
      lossReports: 0,
      lost: new Set(),
    }
    this.#participants.set(peerId, participant)
    return participant
  }

  /** Removes a participant. Its children notice the loss and claim again. */
  remove(participant: Participant): void {
    this.detach(participant)
    for (const child of participant.children) child.parent = undefined
    participant.children.clear()
    this.#participants.delete(participant.peerId)
  }

  detach(participant: Participant): void {
    participant.parent?.children.delete(participant)
    participant.parent = undefined
  }

  /** Returns false and changes nothing if `parent` is a descendant. */
  attach(participant: Participant, parent: Participant): boolean {
    if (this.isBelow(parent, participant)) return false
    this.detach(participant)
    participant.root = false
    participant.parent = parent
    parent.children.add(participant)
    this.#setDepth(participant, parent.depth + 1)
    return true
  }

  makeRoot(participant: Participant): void {
    this.detach(participant)
    participant.root = true
    this.#setDepth(participant, 0)
  }

  /** Whether `participant` is `other` or one of its descendants. */
  isBelow(participant: Participant, other: Participant): boolean {
    for (let at: Participant | undefined = participant; at !== undefined; at = at.parent) {
      if (at === other) return true
    }
    return false
  }

  rootOf(participant: Participant): Participant {
    let at = participant
    while (at.parent !== undefined) at = at.parent
    return at
  }

  #setDepth(participant: Participant, depth: number): void {
    const waiting = [{ participant, depth }]
    for (let next = waiting.pop(); next !== undefined; next = waiting.pop()) {
      next.participant.depth = next.depth
      for (const child of next.participant.children)
        waiting.push({ participant: child, depth: next.depth + 1 })
    }
  }
}
