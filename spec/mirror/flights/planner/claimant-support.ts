import { progressIntervalMs } from '../../../../lib/base/core/lookup.ts'
import { Claimant } from '../../../../lib/mirror/flights/planner/claimant.ts'
import type { ClaimantEffect, Want } from '../../../../lib/mirror/flights/planner/claimant-events.ts'
import type { FlightMessage } from '../../../../lib/mirror/flights/planner/messages.ts'
import { defaultFlightSettings } from '../../../../lib/mirror/flights/planner/settings.ts'
import { testSelector } from '../../../support/source-selector.ts'
import { key, peer } from './support.ts'

export const settings = defaultFlightSettings
export const [first, second, parent] = [peer(1), peer(2), peer(3)]
export const seen = { state: 'open', offset: 0, sizeBytes: 100 } as const

/** The fields of a progress report that describe containerd's request. */
export const client = { canFallBack: true, startOffset: 0, hasResponded: false } as const

export function want(request: number, more: Partial<Want> = {}): { type: 'want' } & Want {
  return {
    type: 'want',
    request,
    ...key,
    repository: 'team/app',
    seen,
    slots: 4,
    lost: [],
    holders: [],
    ...more,
  }
}

/** @param isHeld whether the node's store has the blob */
export function claimant(isHeld = false, sources = testSelector()): Claimant {
  return new Claimant(settings, {
    stewardsOf: () => [first, second],
    isHeld: () => isHeld,
    isExpected: () => false,
    sources,
  })
}

const reportedOffsets = new WeakMap<Claimant, number>()

/** Reports that the transfer from the parent has reached `offset`. By default, it has been waiting for the parent. */
export function watch(
  own: Claimant,
  offset: number,
  nowMs: number,
  waitedMs = progressIntervalMs,
): 'alive' | 'lost' {
  const bytes = offset - (reportedOffsets.get(own) ?? 0)
  reportedOffsets.set(own, offset)
  const transfer = { ...key, repository: 'team/app', peerId: parent, isParent: true, ...client }
  const view = own.watch({ ...transfer, offset, sizeBytes: undefined, bytes, waitedMs }, undefined, nowMs)
  return view?.lost === undefined ? 'alive' : 'lost'
}

export function verdict(id: number, what: 'lead' | 'follow' | 'none', from = first, intervalMs = 500) {
  const message: FlightMessage = {
    type: 'verdict',
    id,
    verdict: what,
    parent: what === 'follow' ? parent : undefined,
    intervalMs,
  }
  return { type: 'message', from, message } as const
}

export function verdicts(effects: readonly ClaimantEffect[]): unknown[] {
  return effects.flatMap((effect) =>
    effect.type === 'verdict' ? [[effect.request, effect.parent ?? effect.verdict]] : [],
  )
}

export function sent(effects: readonly ClaimantEffect[], type: FlightMessage['type']): unknown[] {
  return effects.flatMap((effect) =>
    effect.type === 'send' && effect.message.type === type ? [effect.to] : [],
  )
}

/** The state that the node reports to a child. */
export function statusIn([effect]: readonly ClaimantEffect[]): string | undefined {
  return effect?.type === 'send' && effect.message.type === 'status' ? effect.message.state : undefined
}

/** Wakes the node at each scheduled time and collects its effects. */
export function wakeUntil(own: Claimant, untilMs: number): ClaimantEffect[] {
  const effects: ClaimantEffect[] = []
  for (let atMs = own.wakeAtMs ?? Infinity; atMs <= untilMs; atMs = own.wakeAtMs ?? Infinity)
    effects.push(...own.step({ type: 'wake' }, atMs))
  return effects
}
