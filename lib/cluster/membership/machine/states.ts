import type { MemberState } from '../../../base/core/peer.ts'

/** States in order of severity. The wire format encodes each as its position, starting at 1. */
export const memberStates: readonly MemberState[] = ['alive', 'suspect', 'stalled', 'dead', 'left']

/** Whether a member in this state may still be running, and is therefore probed. */
export function isLive(state: MemberState): boolean {
  return state !== 'dead' && state !== 'left'
}

/**
 * Whether an update supersedes the known state. The higher incarnation wins, then the more severe state, so the arrival
 * order does not matter (SWIM paper §4.2, with `stalled` between `suspect` and `dead`).
 */
export function overrides(
  update: { readonly incarnation: number; readonly state: MemberState },
  known: { readonly incarnation: number; readonly state: MemberState },
): boolean {
  return update.incarnation === known.incarnation
    ? memberStates.indexOf(update.state) > memberStates.indexOf(known.state)
    : update.incarnation > known.incarnation
}
