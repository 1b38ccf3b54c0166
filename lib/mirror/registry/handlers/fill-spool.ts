import { createHash } from 'node:crypto'
import type { FileHandle } from 'node:fs/promises'
import { wholeBody } from '../../../base/core/byte-range.ts'
import { digestHex } from '../../../base/core/digest.ts'
import { type BlobName, progressIntervalMs } from '../../../base/core/lookup.ts'
import { type Spool, type SpoolPhase, SpoolState } from '../../../base/core/spool.ts'
import { every } from '../../../base/system/ticker.ts'
import type { Arrivals } from '../integrity/arrival.ts'
import { openSpool } from '../local/spool-file.ts'
import { ended } from '../transfer/ended.ts'
import { runTransfer } from '../transfer/transfer.ts'
import {
  type CheckOutcome,
  type StartCheck,
  startDigestCheck,
  startNoCheck,
} from '../transfer/transfer-check.ts'
import type { BodySink, TransferDeps } from '../transfer/transfer-job.ts'
import { claimAgain, followFlight } from './follow-flight.ts'
import type { Needs } from './services.ts'
import { orderedSources, peerPath } from './sources.ts'

type FillDeps = Needs<'control' | 'arrivals' | 'limits' | 'preferHashed'> & TransferDeps

/** The disk limits a transfer once its writes have taken `busyRatio` times as long as the pauses between them, and this much more. */
const diskGraceMs = 2000
const busyRatio = 4

/** Reads ahead for a blob's pull: see lib/mirror/routing/read-ahead.ts. Never rejects. */
export async function fillSpools(blob: BlobName, services: FillDeps, stopping: AbortSignal): Promise<void> {
  const spools = await services.control.readAhead(blob).catch(() => [])
  await Promise.all(spools.map((spool) => new SpoolWriter(spool, services).fill(blob, stopping)))
}

/** One transfer from peers into a spool. */
class SpoolWriter implements BodySink {
  readonly #state: SpoolState
  readonly #services: FillDeps
  readonly #abort = new AbortController()
  #writtenMs = 0
  #file: FileHandle | undefined
  #isAtDisk = true
  #diskMs = 0
  #failure: SpoolPhase | undefined

  constructor(spool: Spool, services: FillDeps) {
    this.#state = new SpoolState(spool)
    this.#services = services
  }

  async fill(image: Omit<BlobName, 'digest'>, stopping: AbortSignal): Promise<void> {
    const state = this.#state
    const cancel = () => this.#abort.abort(ended)
    const stopTicks = every(progressIntervalMs, () => {
      if (!this.#isAtDisk) state.heartbeats++
      if (state.isDropped) cancel()
    })
    stopping.addEventListener('abort', cancel)
    if (stopping.aborted) cancel()
    this.#file = await openSpool(state, 'r+')
    this.#isAtDisk = false
    const phase = this.#file === undefined ? 'failed' : await this.#transfer(image)
    // Only a transfer that has finished may release the last bytes.
    state.phase =
      this.#failure ?? (phase === 'stopped' && state.end === state.spool.sizeBytes ? 'failed' : phase)
    stopTicks()
    stopping.removeEventListener('abort', cancel)
    await this.#file?.close().catch(() => {})
  }

  begin({ sizeBytes }: { readonly sizeBytes: number }): void {
    if (sizeBytes !== this.#state.spool.sizeBytes) this.#fail('corrupt')
  }

  async write(bytes: Uint8Array): Promise<void> {
    const { now } = this.#services
    const state = this.#state
    if (state.isDropped || this.#failure !== undefined) return this.#fail('failed')
    const beganMs = now()
    this.#isAtDisk = true
    const result = await this.#file
      ?.write(bytes, 0, bytes.length, state.end - state.spool.start)
      .catch(() => {})
    this.#isAtDisk = false
    this.#diskMs = Math.max(0, this.#diskMs - busyRatio * (beganMs - this.#writtenMs)) + now() - beganMs
    this.#writtenMs = now()
    if (result?.bytesWritten !== bytes.length) return this.#fail('failed')
    state.heartbeats++
    state.end += bytes.length
    if (this.#diskMs > diskGraceMs && state.end < state.spool.sizeBytes) this.#fail('slow')
  }

  #fail(phase: SpoolPhase): void {
    this.#failure ??= phase
    this.#abort.abort(ended)
  }

  async #transfer({ registry, repository }: Omit<BlobName, 'digest'>): Promise<SpoolPhase> {
    const services = this.#services
    const {
      end: offset,
      spool: { digest, sizeBytes },
    } = this.#state
    const { signal } = this.#abort
    const claimer = { offset, canRequeue: false, requeue() {}, out: { signal }, isSpooled: true }
    const found = await claimAgain(claimer, services, repository, { registry, digest }, [])
    if (found === undefined) return 'stopped'
    const isFollower = found.source === 'parent'
    const verifies = services.limits.transfer.verify === 'full'
    const holderCheck = verifies ? (services.startCheck ?? startDigestCheck) : startNoCheck
    const check = isFollower ? relayCheck(verifies ? services.arrivals : undefined) : holderCheck
    const path = peerPath('blobs', repository, found)
    const result = await runTransfer(
      {
        digest,
        path,
        wanted: offset === 0 ? wholeBody : { kind: 'span', start: offset, end: undefined },
        candidates: await orderedSources(services, found, path, offset === 0 ? sizeBytes : undefined),
        unfinished: found.unfinished,
        name: { registry, repository },
        canFallBack: true,
        isSpooled: true,
        hasResponded: () => true,
        signal,
        ...(isFollower && followFlight(claimer, services, repository, found)),
      },
      this,
      { ...services, startCheck: this.#watched(check) },
    )
    if (result.outcome === 'disputed') return 'corrupt'
    if (result.outcome !== 'finished') return 'stopped'
    return result.verified && offset === 0 ? 'verified' : 'complete'
  }

  /** Discards the spool if corrupt data may have reached it. */
  #watched(start: StartCheck): StartCheck {
    const watch = (outcome: CheckOutcome): CheckOutcome => {
      if (outcome.wrong !== undefined && outcome.wrong.from === undefined) this.#failure = 'corrupt'
      return outcome
    }
    return async (job) => {
      const check = await start(job)
      return (
        check && {
          checks: check.checks,
          pass: (chunk) => watch(check.pass(chunk)),
          stopBuffering: () => check.stopBuffering?.(),
          finish: () => watch(check.finish()),
        }
      )
    }
  }
}

/** Withholds nothing, because children read the spool. `SpoolState.releasedEnd` protects containerd. */
const relayCheck =
  (arrivals: Arrivals | undefined): StartCheck =>
  (job) => {
    if (job.body.start > 0) return arrivals?.resume(job, startNoCheck()) ?? startNoCheck()
    const hash = arrivals?.hash(job) ?? createHash('sha256')
    const wrong = { from: undefined, reason: 'the data does not match the digest', proven: true }
    return {
      checks: true,
      pass(chunk) {
        hash.update(chunk)
        return { free: [chunk] }
      },
      finish: () => ({ free: [], ...(hash.digest('hex') !== digestHex(job.digest) && { wrong }) }),
    }
  }
