// The only rule for "is this endpoint silent?". It performs no I/O. lib/ADMISSION.md describes its use.

import { briefMs } from '../../base/core/tag-check.ts'

export const silenceTiming = {
  /** With the head start of Starling's own request, a pull waits 25 s. Containerd 2.3 waits only 30 s for the mirror. */
  silentAfterMs: 24_000,
  /** The wait of later pulls. Pulls within this time share a probe. */
  briefMs,
  /** Until the endpoint is silent. An older probe would notice a recovery late, because TCP backs off. */
  probeIntervalMs: 5_000,
  idleIntervalMs: 60_000,
  /** A busy endpoint gets no probe for this long. With the head start, a pull that only containerd can resolve is 8 s late. */
  busyMs: 7_000,
  /** A failed pull is evidence for this long, if nothing would notice a recovery. */
  unwatchedMs: 10_000,
  /** An endpoint for which no pull has waited is watched for this long after the last hint. */
  hintMs: 300_000,
}

export type SilenceTiming = Readonly<typeof silenceTiming>

/** An endpoint from which containerd has had no response since `sinceMs`. A responsive one has no state. */
export interface EndpointState {
  readonly sinceMs: number
  /** The challenges, redirects and tokens that precede the stall. Receiving them again shows no recovery. */
  readonly steps: number
  /** The start of the last probe. It is later if a busy endpoint has postponed the next one. */
  readonly probedMs: number
  /** The start of the last pull. The node is idle `idleIntervalMs` later. */
  readonly pulledMs: number
  /** The start of Starling's last own request, which can only end the silence. */
  readonly requestedMs: number
  /** Whether it has accepted Starling's last new connection. Undefined until one has been tried. */
  readonly canConnect?: boolean
  /** Set if the evidence comes from the second entry instead of probes. */
  readonly failedPull?: {
    readonly atMs: number
    readonly expiresMs: number
    /** The endpoint responds to probes, but not to pulls. */
    readonly outweighsProbes: boolean
  }
  /** Set while only hints have named the endpoint. Any connection ends that state. */
  readonly hint?: { readonly untilMs: number } | undefined
  /**
   * The `sinceMs` of the hints before the first pull. It counts only once that pull cannot connect either, because a slow registry
   * that has just recovered looks like one that still hangs.
   */
  readonly hintedMs?: number | undefined
}

export type EndpointEvent =
  /** A pull begins to wait. */
  | { readonly type: 'pull'; readonly steps: number }
  | { readonly type: 'hint'; readonly steps: number }
  /** `step` counts the responses to one request, and is infinite for its last. */
  | { readonly type: 'response'; readonly step: number }
  /** `confirmsHint`: containerd has failed to connect for a pull, or Starling has, at a host that it has reached before. */
  | { readonly type: 'connection'; readonly canConnect: boolean; readonly confirmsHint?: boolean }
  /** Containerd has returned to the second entry. `isWatched`: Starling's own requests would notice a recovery. */
  | {
      readonly type: 'pull-failed'
      readonly startedMs: number
      readonly steps: number
      readonly isWatched: boolean
      readonly outweighsProbes: boolean
    }
  /** Starling's own request has failed quickly while containerd's stall, so it takes another route and cannot show a recovery. */
  | { readonly type: 'other-route' }
  /** The API root responds while a pull's request waits, so the probe was skipped. */
  | { readonly type: 'busy' }
  /** Another node or endpoint has seen a recovery. */
  | { readonly type: 'recovery-hint' }
  /** An earlier host serves the pull for which the endpoint is watched. */
  | { readonly type: 'unneeded' }
  | { readonly type: 'cannot-probe' | 'tick' }

export interface Transition {
  readonly state: EndpointState | undefined
  readonly startsProbe?: true
  readonly startsRequest?: true
}

export function nextState(
  state: EndpointState | undefined,
  event: EndpointEvent,
  nowMs: number,
  timing: SilenceTiming,
): Transition {
  const probing = (from: Omit<EndpointState, 'probedMs'>) =>
    ({ state: { ...from, probedMs: nowMs }, startsProbe: true }) as const
  const pulled = { pulledMs: nowMs, requestedMs: nowMs, hint: undefined }
  switch (event.type) {
    case 'pull':
      if (state === undefined) return probing({ sinceMs: nowMs, steps: event.steps, ...pulled })
      if (state.hint) return probing({ ...state, ...pulled, sinceMs: nowMs, hintedMs: state.sinceMs })
      return nowMs - state.probedMs < timing.briefMs
        ? { state: { ...state, ...pulled } }
        : probing({ ...state, ...pulled })
    case 'hint': {
      const untilMs = nowMs + timing.hintMs
      if (state !== undefined) return { state: { ...state, hint: state.hint && { untilMs } } }
      return probing({ sinceMs: nowMs, steps: event.steps, ...pulled, hint: { untilMs }, canConnect: false })
    }
    case 'recovery-hint':
      return state ? { ...probing({ ...state, requestedMs: nowMs }), startsRequest: true } : { state }
    case 'busy': {
      if (state === undefined) return { state }
      const lastMs = state.sinceMs + timing.busyMs - timing.probeIntervalMs
      return { state: { ...state, probedMs: lastMs, requestedMs: lastMs } }
    }
    case 'unneeded':
      return { state: undefined }
    case 'response':
      if (state === undefined || event.step <= state.steps) return { state }
      if (event.step === Infinity || state.failedPull) return { state: undefined }
      // The request may stall again at its next step.
      return { state: { ...state, sinceMs: nowMs, steps: event.step, hintedMs: undefined } }
    case 'connection': {
      const { canConnect, confirmsHint } = event
      if (confirmsHint && state?.hintedMs !== undefined)
        return { state: { ...state, sinceMs: state.hintedMs, hintedMs: undefined } }
      if (!canConnect || state?.canConnect !== false) return { state: state && { ...state, canConnect } }
      // The network has recovered, and a response may take longer than a later pull would wait.
      if (state.failedPull || state.hint) return { state: undefined }
      return { state: { ...state, canConnect, sinceMs: nowMs, hintedMs: undefined } }
    }
    case 'other-route':
      if (state?.hint) return { state: undefined }
      return !state || state.failedPull || nowMs - state.probedMs < timing.briefMs
        ? { state }
        : probing(state)
    case 'cannot-probe': {
      if (state === undefined || state.failedPull) return { state }
      const isAwaited =
        nowMs < Math.max(state.sinceMs + timing.silentAfterMs, state.pulledMs + timing.briefMs)
      // Containerd may only be restarting. The next pull starts its own probe, which ends the state if it is impossible too.
      return {
        state: isAwaited
          ? undefined
          : { ...state, probedMs: Math.min(state.probedMs, nowMs - timing.briefMs) },
      }
    }
    case 'pull-failed': {
      const { startedMs, steps, isWatched, outweighsProbes } = event
      // A quick failure was a response.
      if (nowMs - startedMs < timing.briefMs) return { state: undefined }
      const sinceMs = state && !hasExpired(state, startedMs) ? Math.min(state.sinceMs, startedMs) : startedMs
      const expiresMs = isWatched ? Infinity : nowMs + timing.unwatchedMs
      const failedPull = { atMs: nowMs, expiresMs, outweighsProbes }
      return { state: { sinceMs, steps, probedMs: nowMs, failedPull, ...pulled } }
    }
    case 'tick': {
      if (state === undefined || nowMs >= (state.hint?.untilMs ?? Infinity)) return { state: undefined }
      // A node that lacks CPU time stalls its own requests, and would also miss the response within a later pull's brief wait.
      if (state.hint && nowMs - nextTickMs(state, timing) > timing.briefMs / 2) return { state: undefined }
      const next =
        nowMs < nextRequestMs(state, timing)
          ? { state }
          : ({ state: { ...state, requestedMs: nowMs }, startsRequest: true } as const)
      if (nowMs < nextProbeMs(state, timing)) return next
      return hasExpired(state, nowMs) ? { state: undefined } : { ...next, ...probing(next.state) }
    }
  }
}

export const nextTickMs = (state: EndpointState, timing: SilenceTiming): number =>
  Math.min(nextProbeMs(state, timing), nextRequestMs(state, timing))

/** A later pull waits too briefly for a slow registry, so a node that is pulling looks for the recovery in between. */
function nextRequestMs({ pulledMs, requestedMs, hint }: EndpointState, timing: SilenceTiming): number {
  // Without the hint, a pull would give a recovered registry the full wait. All nodes send these, so they are less frequent.
  if (hint !== undefined) return requestedMs + 2 * timing.probeIntervalMs
  const soonMs = requestedMs + timing.probeIntervalMs
  return soonMs < pulledMs + timing.idleIntervalMs ? soonMs : Infinity
}

function nextProbeMs({ sinceMs, probedMs, failedPull }: EndpointState, timing: SilenceTiming): number {
  const soonMs = probedMs + timing.probeIntervalMs
  return !failedPull && soonMs < sinceMs + timing.silentAfterMs ? soonMs : probedMs + timing.idleIntervalMs
}

/** When the endpoint became silent, or will unless it responds. Infinite if only a further pull can show that. */
export function silentFromMs(state: EndpointState, nowMs: number, timing: SilenceTiming): number {
  const fromMs = state.sinceMs + timing.silentAfterMs
  return hasExpired(state, nowMs) || (state.failedPull?.atMs ?? fromMs) < fromMs ? Infinity : fromMs
}

const hasExpired = ({ failedPull }: EndpointState, atMs: number) =>
  atMs >= (failedPull?.expiresMs ?? Infinity)
