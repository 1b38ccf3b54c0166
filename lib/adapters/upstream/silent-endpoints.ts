import type { Clock } from '../../base/core/ports.ts'
import type { ProbeOutcome } from '../../base/core/tag-check.ts'
import { within } from '../../base/system/within.ts'
import {
  type EndpointEvent,
  type EndpointState,
  nextState,
  nextTickMs,
  silenceTiming,
  silentFromMs,
} from './endpoint-state.ts'

/** Further endpoints are left to containerd. */
const maxEndpoints = 128

/** One host of a registry. A cache may respond for one registry, and hang for another. */
export interface ProbedEndpoint {
  readonly registry: string
  readonly url: string
  /** Set if a hint has named the endpoint, and no pull. */
  readonly isHinted?: boolean
  /** Whether the pull would still reach this endpoint, because no earlier one serves it. Never rejects. */
  isNeeded(): Promise<boolean>
  /** Whether the endpoint is working on a pull's request, as a cache does that waits for its own upstream. Never rejects. */
  isBusy?(): Promise<boolean>
  /** Limits its own duration, and never rejects. */
  probe(state: Pick<EndpointState, 'failedPull'>, signal: AbortSignal): Promise<ProbeOutcome>
  /** Sends Starling's own request, and reports its responses. Never rejects. */
  request(): Promise<void>
}

/** Each of them ends a wait, except `timeout`. `own-failure`: the endpoint has sent an error to Starling instead. */
export type Finding = ProbeOutcome | 'silent' | 'own-failure'

interface Tracked {
  endpoint: ProbedEndpoint
  /** As of the last pull that the silence has decided. A cache before it may serve other pulls. */
  neededBy?: ProbedEndpoint
  state: EndpointState
  timer?: NodeJS.Timeout
  isRequesting?: boolean
  readonly beganMs: number
  readonly probes: AbortController
  readonly waiting: Map<
    (finding: Finding) => void,
    { readonly startedMs: number; readonly timer: NodeJS.Timeout; readonly resume: () => void }
  >
}

type EndpointName = Pick<ProbedEndpoint, 'registry' | 'url'>

const keyOf = ({ registry, url }: EndpointName) => `${registry} ${url}`

/** Runs the timers and probes of endpoint-state.ts, and notifies the waiting pulls. */
export class SilentEndpoints implements Disposable {
  readonly #tracked = new Map<string, Tracked>()
  readonly #clock: Clock
  readonly #timing
  readonly #onRecovery
  readonly #disposal = new AbortController()
  /** Aborts on disposal. */
  readonly signal: AbortSignal = this.#disposal.signal

  /** @param onRecovery called when an endpoint responds after a stall of several seconds */
  constructor(clock: Clock, timing = silenceTiming, onRecovery?: (registry: string) => void) {
    this.#onRecovery = onRecovery
    this.#clock = clock
    this.#timing = timing
  }

  stateOf(endpoint: EndpointName): 'responsive' | 'suspected' | 'silent' {
    const state = this.#tracked.get(keyOf(endpoint))?.state
    return state === undefined ? 'responsive' : this.#remainingMs(state) > 0 ? 'suspected' : 'silent'
  }

  /** Whether a failed connection would still shorten a pull's wait. See `EndpointState.hintedMs`. */
  awaitsConfirmation(endpoint: EndpointName): boolean {
    const state = this.#tracked.get(keyOf(endpoint))?.state
    return state?.hint !== undefined || (state?.hintedMs !== undefined && this.#remainingMs(state) > 0)
  }

  /** The silent endpoints, each with the time since its first missing response. */
  list(): (ProbedEndpoint & { readonly forMs: number })[] {
    return [...this.#tracked.values()]
      .filter(({ endpoint }) => this.stateOf(endpoint) === 'silent')
      .map(({ endpoint, state }) => ({ forMs: this.#clock.monotonicMs() - state.sinceMs, ...endpoint }))
  }

  /** Finds out for a pull whether containerd gets a response. See `EndpointState` for `steps`. */
  watch(endpoint: ProbedEndpoint, steps: number, notify: (finding: Finding) => void): void {
    const tracked = this.report(endpoint, { type: endpoint.isHinted ? 'hint' : 'pull', steps })
    const startedMs = this.#clock.monotonicMs()
    const { briefMs, silentAfterMs } = this.#timing
    if (tracked === undefined || this.#remainingMs(tracked.state) === Infinity) {
      notify('unknown')
      return
    }
    const wait = () => {
      const leftMs =
        Math.max(tracked.state.sinceMs + silentAfterMs, startedMs + briefMs) - this.#clock.monotonicMs()
      // `setImmediate` lets a response be read first, so that a busy event loop causes no silence.
      const resume = () => setImmediate(() => tracked.waiting.has(notify) && wait())
      clearTimeout(tracked.waiting.get(notify)?.timer)
      if (leftMs > 0) tracked.waiting.set(notify, { startedMs, resume, timer: setTimeout(resume, leftMs) })
      else if (tracked.waiting.delete(notify)) notify('silent')
    }
    wait()
  }

  /**
   * Like `watch`, for an endpoint that sends errors to Starling. Each of them would end a shared state and cancel its probe, although
   * the endpoint may serve containerd. Never rejects.
   */
  probeOnce(endpoint: ProbedEndpoint): Promise<Finding> {
    return within(this.#timing.silentAfterMs, endpoint.probe({}, this.signal)).catch(() => 'silent')
  }

  /** Call when the endpoint's silence has decided a pull. */
  decided(endpoint: ProbedEndpoint): void {
    const tracked = this.#tracked.get(keyOf(endpoint))
    if (tracked !== undefined) tracked.neededBy = endpoint
  }

  /** Requests and probes every endpoint that is not responsive. */
  recheck(): void {
    for (const { endpoint } of this.#tracked.values()) this.report(endpoint, { type: 'recovery-hint' })
  }

  /** @param finding for the waiting pulls, if the event ends their wait */
  report(endpoint: ProbedEndpoint, event: EndpointEvent, finding: Finding = 'unknown'): Tracked | undefined {
    const [key, nowMs] = [keyOf(endpoint), this.#clock.monotonicMs()]
    const known = this.#tracked.get(key)
    if (known === undefined && (this.signal.aborted || this.#tracked.size >= maxEndpoints)) return undefined
    const { state, startsProbe, startsRequest } = nextState(known?.state, event, nowMs, this.#timing)
    if (state === undefined) return void (known && this.#end(known, finding))
    const tracked: Tracked = known ?? {
      endpoint,
      state,
      beganMs: nowMs,
      probes: new AbortController(),
      waiting: new Map(),
    }
    this.#tracked.set(key, tracked)
    if (state.sinceMs < tracked.state.sinceMs) for (const { resume } of tracked.waiting.values()) resume()
    tracked.state = state
    if (event.type === 'pull' || event.type === 'pull-failed') tracked.endpoint = endpoint
    clearTimeout(tracked.timer)
    const tick = () => this.report(endpoint, { type: 'tick' })
    tracked.timer = setTimeout(tick, Math.max(1, nextTickMs(state, this.#timing) - nowMs)).unref()
    // The count has begun again too late for these pulls, because containerd would stop waiting for the mirror.
    release(tracked, finding, state.sinceMs - this.#timing.briefMs)
    if (startsProbe) void this.#probe(tracked)
    if (startsRequest) void request(tracked)
    if (startsProbe && nowMs >= state.pulledMs + this.#timing.idleIntervalMs)
      void this.#endIfUnneeded(tracked)
    return tracked
  }

  [Symbol.dispose](): void {
    this.#disposal.abort()
    for (const tracked of this.#tracked.values()) this.#end(tracked, 'unknown')
  }

  #remainingMs(state: EndpointState): number {
    const nowMs = this.#clock.monotonicMs()
    return silentFromMs(state, nowMs, this.#timing) - nowMs
  }

  async #probe({ endpoint, state, probes, waiting }: Tracked): Promise<void> {
    // A cache passes a probe to its upstream, and zot then doubles its back-off for all later pulls.
    const mayWait = endpoint.isBusy && this.#clock.monotonicMs() < state.sinceMs + this.#timing.busyMs
    const outcome =
      mayWait && (await endpoint.isBusy?.()) ? 'busy' : await endpoint.probe(state, probes.signal)
    if (probes.signal.aborted) return
    if (outcome === 'busy') this.report(endpoint, { type: outcome })
    else if (outcome === 'timeout') for (const notify of waiting.keys()) notify(outcome)
    else if (outcome === 'unknown') this.report(endpoint, { type: 'cannot-probe' })
    else this.report(endpoint, { type: 'response', step: Infinity }, outcome)
  }

  async #endIfUnneeded({ endpoint, neededBy = endpoint, probes, waiting }: Tracked): Promise<void> {
    const isNeeded = await neededBy.isNeeded()
    if (!isNeeded && !probes.signal.aborted && waiting.size === 0) this.report(endpoint, { type: 'unneeded' })
  }

  #end(tracked: Tracked, finding: Finding): void {
    this.#tracked.delete(keyOf(tracked.endpoint))
    clearTimeout(tracked.timer)
    tracked.probes.abort()
    release(tracked, finding, Infinity)
    const { endpoint, beganMs } = tracked
    const hasStalled = this.#clock.monotonicMs() - beganMs >= this.#timing.briefMs
    if (finding !== 'unknown' && hasStalled) this.#onRecovery?.(endpoint.registry)
  }
}

/** Requests overlap only at a host that accepts them, because each stalled DNS lookup occupies a thread. */
async function request(tracked: Tracked): Promise<void> {
  if (tracked.isRequesting && !tracked.state.canConnect) return
  tracked.isRequesting = true
  await tracked.endpoint.request()
  tracked.isRequesting = false
}

function release({ waiting }: Tracked, finding: Finding, startedBeforeMs: number): void {
  for (const [notify, { startedMs, timer }] of waiting) {
    if (startedMs >= startedBeforeMs) continue
    waiting.delete(notify)
    clearTimeout(timer)
    notify(finding)
  }
}
