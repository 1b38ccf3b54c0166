import { StarlingError } from '../../../base/core/errors.ts'
import { FieldWriter, readVersioned } from '../../../base/core/wire.ts'

const types = ['test', 'fill', 'passed', 'failed', 'ping', 'sample'] as const

/**
 * A follower requests a `test` for a download rate, and the leader responds with `passed` or `failed` and the rate that it
 * has tested. During the test, the leader requests data for that rate with `fill`, whose response frames have no format.
 * A node that tests its own link sends a `ping`, whose response is empty, and requests the same data with `sample`.
 */
export interface CapacityMessage {
  readonly type: (typeof types)[number]
  readonly bytesPerSecond: number
}

export const maxMessageSizeBytes = 64

export function encodeCapacity({ type, bytesPerSecond }: CapacityMessage): Uint8Array {
  return new FieldWriter()
    .uint(1, types.indexOf(type) + 1)
    .uint(2, Math.ceil(bytesPerSecond))
    .finishVersioned()
}

/** @throws StarlingError WIRE_MALFORMED */
export function decodeCapacity(bytes: Uint8Array): CapacityMessage {
  let type: CapacityMessage['type'] | undefined
  let bytesPerSecond = 0
  readVersioned(bytes, (field) => {
    if (field.number === 1) type = types[field.uint() - 1]
    else if (field.number === 2) bytesPerSecond = field.uint()
  })
  if (type === undefined || bytesPerSecond === 0)
    throw new StarlingError('WIRE_MALFORMED', 'a capacity message lacks its type or its rate')
  return { type, bytesPerSecond }
}
