import type { AvoidCause, RequestSource, WhereCode } from '../lookup.ts'
import type { MemberState } from '../peer.ts'
import { type RequestReason, requestReasons } from '../request-reason.ts'
import { choice, type TypedSchema } from './shape.ts'

export const requestSource: TypedSchema<RequestSource> = choice('local', 'peer', 'memory', 'none')

export const requestReason: TypedSchema<RequestReason> = choice(...requestReasons)

export const avoidCause: TypedSchema<AvoidCause> = choice(
  'failed',
  'slower-than-peer',
  'slower-than-registry',
  'unresponsive',
)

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

/** The order is on the wire. */
export const prefetchStates = ['waiting', 'downloading', 'unpacking', 'ready', 'skipped'] as const
