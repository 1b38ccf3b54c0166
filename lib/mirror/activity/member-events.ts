import type { EventView } from '../../base/core/activity-view.ts'
import type { MemberChange } from '../../base/core/peer.ts'
import type { NewEvent } from './event-log.ts'

/** Converts a membership change to an event for users. Returns undefined for transient states such as a suspicion. */
export function memberEvent({ member, from }: MemberChange): NewEvent | undefined {
  const { state, record, self } = member
  if (self || state === from) return undefined
  const eventOf = (code: EventView['code'], text: string) =>
    ({ kind: 'member', code, subject: record.name, text: `${record.name} ${text}` }) as const
  if (state === 'alive') {
    if (from === undefined)
      return eventOf('joined', `has joined${record.zone === '' ? '' : ` in zone ${record.zone}`}`)
    return from === 'dead' || from === 'left' ? eventOf('returned', 'is back') : undefined
  }
  if (from === undefined) return undefined
  if (state === 'dead') return eventOf('died', 'stopped responding')
  return state === 'left' ? eventOf('left', 'has left') : undefined
}
