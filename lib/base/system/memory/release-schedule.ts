/** The interval between samples. The schedule counts in these ticks. */
export const tickMs = 5_000
/** A release discards the compiled code of a function that has not run between two collections this far apart. */
export const codeMaxAgeMs = 15_000
/**
 * A release starts when anonymous memory exceeds its level after the last release by this much. Less is mostly the compiled code of
 * an ordinary pull, and releasing that takes more CPU time than the pull.
 */
export const growthBytes = 16 * 2 ** 20

/**
 * The quiet ticks at which garbage is collected. The first collection frees the burst's garbage and starts aging the
 * code. The second discards unused code. The third frees what that code, idle connections and flight buffers held. Shorter
 * pauses, as while containerd unpacks layers, release nothing.
 */
const collectionTicks: readonly number[] = [4, 8, 9]
/** V8 starts aging code only at a thread's second collection. */
const startupTicks: readonly number[] = [3, ...collectionTicks]
const lastTick = Math.max(...collectionTicks) + 1

/** `trim` returns to the kernel what the preceding `collect` has freed. */
export type ReleaseStep = 'collect' | 'trim'

type State =
  | { readonly name: 'releasing'; readonly quietTicks: number }
  /** The level is measured one tick after the last step. */
  | { readonly name: 'released' }
  | { readonly name: 'resting'; readonly restBytes: number }

/** Decides when a node releases memory: after startup and after each burst, and never while it is busy. */
export class ReleaseSchedule {
  #state: State = { name: 'releasing', quietTicks: 0 }
  #ticks = startupTicks

  tick(isQuiet: boolean, anonymousBytes: number): ReleaseStep | undefined {
    const state = this.#state
    if (state.name === 'resting' && anonymousBytes < state.restBytes + growthBytes) return undefined
    if (state.name === 'released' && isQuiet) {
      this.#ticks = collectionTicks
      this.#state = { name: 'resting', restBytes: anonymousBytes }
      return undefined
    }
    const quietTicks = isQuiet ? 1 + (state.name === 'releasing' ? state.quietTicks : 0) : 0
    this.#state = quietTicks === lastTick ? { name: 'released' } : { name: 'releasing', quietTicks }
    if (this.#ticks.includes(quietTicks)) return 'collect'
    return this.#ticks.includes(quietTicks - 1) ? 'trim' : undefined
  }
}
