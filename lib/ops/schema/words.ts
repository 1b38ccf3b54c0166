import type { RequestSource, WhereCode } from '../../core/lookup.ts'
import type { MemberState } from '../../core/peer.ts'
import { type RequestReason, requestReasons } from '../../core/request-reason.ts'
import { choice, type TypedSchema } from './shape.ts'

export const requestSource: TypedSchema<RequestSource> = choice('local', 'peer', 'memory', 'none', 'redirect')

export const requestReason: TypedSchema<RequestReason> = choice(...requestReasons)

export const memberState: TypedSchema<MemberState> = choice('alive', 'suspect', 'stalled', 'dead', 'left')

export const whereCode: TypedSchema<WhereCode> = choice(
  'here',
  'peers',
  'nobody',
  'quarantined',
  'disputed',
  'not-mirrored',
  'not-sharing',
  'unknown-yet',
)
