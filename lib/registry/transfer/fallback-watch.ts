import type { CandidatePeer } from '../../core/lookup.ts'
import type { PeerId } from '../../core/peer-id.ts'
import { adequateBytesPerSecond } from '../../routing/ranking/registry-rates.ts'
import { totalUploadRate, uploadLoadHeader } from './plan/upload-load.ts'
import type { TransferDeps, TransferJob } from './transfer-job.ts'

const checkIntervalMs = 500
/** A comparison with the registry's rate costs the holder a request, so there is one for each sample of its rate. */
const compareIntervalMs = 1000
const loadTimeoutMs = 1000

/** Finds out whether one transfer should leave a slow holder for the registry. */
export class FallbackWatch {
  readonly #job: TransferJob
  readonly #deps: TransferDeps
  readonly #begun: () => boolean
  readonly #nextComparisonMs = new Map<PeerId, number>()

  /** `begun` reports whether the client has received a part of the body. */
  constructor(job: TransferJob, deps: TransferDeps, begun: () => boolean) {
    this.#job = job
    this.#deps = deps
    this.#begun = begun
  }

  /** Calls `leave` if the holder should be abandoned, even while no data arrives. Returns a function that ends the watch. */
  watch(peer: CandidatePeer, leave: () => void): () => void {
    const timer = setInterval(() => {
      // Without a verdict the transfer stays with its holder.
      this.#shouldLeave(peer).then(
        (verdict) => verdict && leave(),
        () => {},
      )
    }, checkIntervalMs)
    return () => clearInterval(timer)
  }

  async #shouldLeave(peer: CandidatePeer): Promise<boolean> {
    const { upstream, digest, signal } = this.#job
    const { control, rates, now } = this.#deps
    const { peerId } = peer
    const rate = rates?.sustained(peerId, now())
    if (upstream === undefined || (rate ?? 0) >= adequateBytesPerSecond) return false
    const ask = async (bytesPerSecond: number | undefined) =>
      !signal.aborted &&
      (await control.shouldFallBack?.({
        ...upstream,
        peerId,
        digest,
        bytesPerSecond,
        willResume: this.#begun(),
      })) === true
    if (await ask(undefined)) return true
    if (rate === undefined || now() < (this.#nextComparisonMs.get(peerId) ?? 0)) return false
    this.#nextComparisonMs.set(peerId, now() + compareIntervalMs)
    const load = (await this.#currentLoad(peer)) ?? rates?.loadOf(peerId)
    // On a slow link that request takes as long as a sample, so there may be a newer rate.
    const totalRate = totalUploadRate(rates?.sustained(peerId, now()) ?? rate, load)
    return totalRate !== undefined && (await ask(totalRate))
  }

  /** Other nodes may have joined a rollout since the last response began. */
  async #currentLoad(peer: CandidatePeer): Promise<string | undefined> {
    const signal = AbortSignal.timeout(loadTimeoutMs)
    const { path } = this.#job
    const answer = await this.#deps.peers.open({ peer, method: 'HEAD', path, range: undefined, signal })
    if (!answer.ok) return undefined
    answer.body.end()
    return answer.head.headers[uploadLoadHeader]
  }
}
