// A bundle is a flight message with further messages in extra fields, so that they share one datagram and its signature.

import { FieldWriter, readFields } from '../../base/core/wire.ts'

/** This number is reserved in all flight messages, and so is 100, which 0.15.0 sets. */
const messageField = 101

/** The most bytes that `bundle` adds for each message. */
export const bundleOverheadBytes = 4

/** Joins encoded messages. */
export function bundle(first: Uint8Array, others: readonly Uint8Array[]): Uint8Array {
  const writer = new FieldWriter()
  for (const body of others) writer.bytes(messageField, body)
  return Buffer.concat([first, writer.finish()])
}

/** Returns the encoded messages after the first, which is the bundle itself. Never throws: a malformed body has none. */
export function unbundle(body: Uint8Array): Uint8Array[] {
  const others: Uint8Array[] = []
  try {
    readFields(body.subarray(1), (entry) => {
      if (entry.number === messageField) others.push(entry.bytes())
    })
    return others
  } catch {
    return []
  }
}
