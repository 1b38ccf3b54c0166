import { sourcePolicy } from './policy.ts'

/** A pull begins with its index, manifest and configuration, each of which containerd stores before it requests the next. */
const serialBlobs = 3

/** The time that containerd needs from one response until its next request. It shows how busy the machine is. */
export class Turnaround {
  ms = 0
  #count = 0
  #servedMs: number | undefined

  beginPull(): void {
    this.ms = this.#count = 0
    this.#servedMs = undefined
  }

  served(nowMs: number): void {
    this.#servedMs = nowMs
  }

  requested(nowMs: number): void {
    const tookMs = nowMs - (this.#servedMs ?? nowMs)
    this.#servedMs = undefined
    if (this.#count++ <= serialBlobs) this.ms = Math.max(this.ms, Math.min(tookMs, sourcePolicy.measuredMs))
  }
}
