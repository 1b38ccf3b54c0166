// The only rule for "what does a registry's response change about a public image?".

import type { Denial } from '../../../adapters/upstream/classify.ts'

/** From the most to the least permissive. The order is a format of the catalog and of a file. */
const states = ['served', 'deleted', 'refused', 'blocked'] as const

export type ResponseState = 'served' | Denial

/** A state and its time in one integer, so that the highest value is the newest. 0 is `served` at no known time. */
export type ResponseValue = number

export const stateOf = (value: ResponseValue): ResponseState => states[value % states.length] ?? 'served'
export const timeMsOf = (value: ResponseValue): number => Math.floor(value / states.length)

/**
 * The value after a response. It is higher than the known one, whatever the nodes' clocks show. Only a success relaxes a state: a 404
 * may hide a private image, and a refusal may hide a block.
 */
export function afterResponse(known: ResponseValue, response: ResponseState, nowMs: number): ResponseValue {
  const index = response === 'served' ? 0 : Math.max(states.indexOf(response), known % states.length)
  return Math.max(Math.floor(nowMs), timeMsOf(known) + 1) * states.length + index
}

export const dayMs = 86_400_000
/** With the interval of the plans, this pause still fits into a registry's first healthy minute. */
export const briefPauseMs = 20_000
/** A refusal or a block that has lasted longer is a policy, and no fault of the registry. */
const maxFaultMs = 3_600_000

/**
 * The pause after a check that has found an image in the same state for `ageMs`. A closed image would fail in the next outage, so the end
 * of a fault must be noticed promptly. Otherwise the pauses double, until the image gets only the daily check.
 */
export function recheckPauseMs(state: ResponseState, ageMs: number): number {
  if (state === 'served') return dayMs
  return closesImage(state) && ageMs < maxFaultMs
    ? briefPauseMs
    : Math.min(Math.max(ageMs, briefPauseMs), dayMs)
}

/** A deleted image stays public, because a registry that has lost its data responds in the same way. */
export const closesImage = (state: ResponseState): state is 'refused' | 'blocked' =>
  state === 'refused' || state === 'blocked'
