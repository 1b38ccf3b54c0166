import type {
  BlobName,
  CandidatePeer,
  CorruptionEvidence,
  RegistryControl,
  TransferReport,
} from '../../../base/core/lookup.ts'

/** The calls that a transfer from peers makes to the control plane. */
export type TransferControl = Pick<
  RegistryControl,
  'transferStarted' | 'progressed' | 'isLastSource' | 'transferred'
>

/** One attempt to fetch data from a peer. Reports its start and, exactly once, its end to the control plane. */
export class TransferAttempt {
  readonly peer: CandidatePeer
  /** Supplies the measurements that no progress report has included. */
  rest: (() => NonNullable<TransferReport['rest']>) | undefined
  /** The peer has sent data to some request of this node during the attempt. */
  sawPeerData = false
  readonly #control: TransferControl
  readonly #blob: BlobName | undefined
  readonly #now: () => number
  readonly #startedMs: number
  #bytes = 0
  #outcome: TransferReport['outcome'] | undefined
  #reason = ''

  constructor(peer: CandidatePeer, deps: { control: TransferControl; now: () => number }, blob?: BlobName) {
    this.#blob = blob
    this.peer = peer
    this.#control = deps.control
    this.#now = deps.now
    this.#startedMs = deps.now()
    deps.control.transferStarted(peer.peerId)
  }

  received(bytes: number): void {
    this.#bytes += bytes
  }

  /** Ends the attempt with proof that the peer sent corrupt data. */
  markCorrupt(wrong: CorruptionEvidence, reason: string): void {
    this.end('wrong-bytes', reason, undefined, wrong)
  }

  /** `status`: the HTTP status with which the peer refused. */
  end(outcome: TransferReport['outcome'], reason: string, status?: number, wrong?: CorruptionEvidence): void {
    if (this.#outcome !== undefined) return
    const isLost = outcome === 'unreachable' || outcome === 'refused'
    this.#outcome = outcome
    this.#reason = reason
    this.#control.transferred({
      peerId: this.peer.peerId,
      ...(this.#blob && { blob: this.#blob }),
      outcome,
      bytes: this.#bytes,
      durationMs: this.#now() - this.#startedMs,
      ...(this.rest === undefined ? {} : { rest: this.rest() }),
      ...(isLost ? { reason } : {}),
      ...(status === undefined ? {} : { status }),
      ...(wrong === undefined ? {} : { wrong }),
    })
    // The transfer keeps its attempts, which must not keep their connections and buffers.
    this.rest = undefined
  }

  get bytes(): number {
    return this.#bytes
  }

  get outcome(): TransferReport['outcome'] | undefined {
    return this.#outcome
  }

  /** For the user: `node-2 (unreachable: connect ECONNREFUSED …)`. */
  describe(): string {
    const { name } = this.peer
    return this.#reason === '' ? name : `${name} (${this.#outcome}: ${this.#reason})`
  }
}
