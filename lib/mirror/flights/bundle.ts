// A bundle is a flight message with further messages in extra fields, so that they share one datagram and its signature.
// Nodes of 0.3.0 and earlier skip these fields and read only the first message.

import { FieldWriter, readFields } from '../../base/core/wire.ts'

/** These numbers are reserved in all flight messages. */
const field = { readsBundles: 100, message: 101 } as const

/** The most bytes that `bundle` adds for each message. */
export const bundleOverheadBytes = 4

export interface Bundle {
  /** The sender can receive bundles. */
  readonly readsBundles: boolean
  /** The encoded messages after the first, which is the bundle itself. */
  readonly others: readonly Uint8Array[]
}

/** Joins encoded messages, and declares that this node reads bundles. */
export function bundle(first: Uint8Array, others: readonly Uint8Array[]): Uint8Array {
  const writer = new FieldWriter().bool(field.readsBundles, true)
  for (const body of others) writer.bytes(field.message, body)
  return Buffer.concat([first, writer.finish()])
}

/** Never throws: a malformed body has no further messages. */
export function unbundle(body: Uint8Array): Bundle {
  const others: Uint8Array[] = []
  let readsBundles = false
  try {
    readFields(body.subarray(1), (entry) => {
      if (entry.number === field.readsBundles) readsBundles = entry.bool()
      else if (entry.number === field.message) others.push(entry.bytes())
    })
    return { readsBundles, others }
  } catch {
    return { readsBundles: false, others: [] }
  }
}
