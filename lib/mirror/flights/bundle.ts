// A bundle is a flight message with further messages in extra fields, so that they share one datagram and its signature.

import { FieldWriter, readFields } from '../../base/core/wire.ts'

/** These numbers are reserved in all flight messages. */
const field = { readsBundles: 100, message: 101 } as const

/** The most bytes that `bundle` adds for each message. */
export const bundleOverheadBytes = 4

/** Joins encoded messages. Nodes of 0.14.0 send bundles only to a peer that sets `readsBundles`. */
export function bundle(first: Uint8Array, others: readonly Uint8Array[]): Uint8Array {
  const writer = new FieldWriter().bool(field.readsBundles, true)
  for (const body of others) writer.bytes(field.message, body)
  return Buffer.concat([first, writer.finish()])
}

/** Returns the encoded messages after the first, which is the bundle itself. Never throws: a malformed body has none. */
export function unbundle(body: Uint8Array): Uint8Array[] {
  const others: Uint8Array[] = []
  try {
    readFields(body.subarray(1), (entry) => {
      if (entry.number === field.message) others.push(entry.bytes())
    })
    return others
  } catch {
    return []
  }
}
