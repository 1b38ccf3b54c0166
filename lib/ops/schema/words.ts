import type { RequestSource, WhereCode } from '../../core/lookup.ts'
import type { MemberState } from '../../core/peer.ts'
import { type RequestReason, requestReasons } from '../../core/request-reason.ts'
import { choice, type Schema } from './shape.ts'

export const requestSource: Schema<RequestSource> = choice('local', 'peer', 'memory', 'none', 'redirect')

export const requestReason: Schema<RequestReason> = choice(...requestReasons)

export const memberState: Schema<MemberState> = choice('alive', 'suspect', 'stalled', 'dead', 'left')

export const whereCode: Schema<WhereCode> = choice(
  'here',
  'peers',
  'nobody',
  'quarantined',
  'disputed',
  'not-mirrored',
  'not-sharing',
  'unknown-yet',
)
