import { createPrivateKey, sign, verify } from 'node:crypto'
import type { KeyPair } from '../../base/core/credentials.ts'
import { isDigest } from '../../base/core/digest.ts'
import { StarlingError } from '../../base/core/errors.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import { tryParseReference } from '../../base/core/reference.ts'
import { maxPinMs, type SpreadItem, type SpreadOrder } from '../../base/core/spread.ts'
import { readCertificates } from '../../cluster/trust/certificate-chain.ts'

const context = 'starling spread 1\n'
/** Maximum number of images in one order. */
export const maxItems = 200
/** Long enough to tolerate clock skew, and short to limit replay. A running order is signed again for each poll. */
export const orderLifeMs = 600_000
/** Below this rate, the serving peer would be treated as stalled. */
export const minBytesPerSecond = 256 * 1024

/** @throws StarlingError TRUST_FILE_INVALID where the CA's key cannot sign */
export function signOrder(order: SpreadOrder, serverCa: Pick<KeyPair, 'keyPem'>): Uint8Array {
  const text = JSON.stringify({ format: 1, ...order })
  const signature = sign('sha256', Buffer.from(context + text), createPrivateKey(serverCa.keyPem))
  return Buffer.from(JSON.stringify({ order: text, signature: signature.toString('base64') }))
}

/**
 * Parses an order. Verifies that the cluster's CA signed it for its sender and that it has not expired.
 * @param serverCaPem any of these roots may have signed
 * @throws StarlingError WIRE_MALFORMED with the reason
 */
export function readOrder(
  frame: Uint8Array,
  { from, serverCaPem, nowMs }: { from: PeerId; serverCaPem: string; nowMs: number },
): SpreadOrder {
  const refuse = (why: string) => new StarlingError('WIRE_MALFORMED', `the order ${why}`)
  let order: Partial<SpreadOrder> & { readonly format?: unknown }
  try {
    const { order: text, signature } = JSON.parse(Buffer.from(frame).toString('utf8'))
    const bytes = Buffer.from(context + String(text))
    const proof = Buffer.from(String(signature), 'base64')
    const roots = readCertificates(serverCaPem)
    if (!roots.some(({ publicKey }) => verify('sha256', bytes, publicKey, proof))) {
      throw refuse("is not signed with the cluster's keys")
    }
    order = JSON.parse(String(text))
  } catch (error) {
    if (error instanceof StarlingError) throw error
    throw refuse('is malformed')
  }
  if (order.format !== 1)
    throw refuse('uses an unsupported format; run the same Starling version on all nodes')
  if (order.by !== from) throw refuse('was signed for a different sender')
  const { id, untilMs = 0, pinMs = -1, maxDiskPercent = 0, bytesPerSecond, items } = order
  if (!(untilMs > nowMs && untilMs <= nowMs + 2 * orderLifeMs)) {
    throw refuse('has expired or is not yet valid; synchronize the clocks of the nodes')
  }
  const isValid =
    typeof id === 'string' &&
    id.length <= 64 &&
    pinMs >= 0 &&
    pinMs <= maxPinMs &&
    maxDiskPercent > 0 &&
    maxDiskPercent <= 100 &&
    (bytesPerSecond === undefined || bytesPerSecond >= minBytesPerSecond) &&
    typeof order.private === 'boolean' &&
    Array.isArray(items) &&
    items.length <= maxItems &&
    items.every(isItem)
  if (!isValid) throw refuse('has invalid fields')
  const rate = bytesPerSecond === undefined ? {} : { bytesPerSecond }
  return {
    id,
    by: from,
    untilMs,
    pinMs,
    maxDiskPercent,
    private: order.private,
    items,
    ...rate,
    ...(order.complete === true && { complete: true }),
  } as SpreadOrder
}

function isItem(value: unknown): value is SpreadItem {
  const { name, digest, named } = (value ?? {}) as Partial<SpreadItem>
  if (typeof name !== 'string' || typeof named !== 'boolean') return false
  if (digest !== undefined && !isDigest(digest)) return false
  const reference = tryParseReference(name)
  if (reference === undefined) return false
  const { tag, digest: written } = reference
  return tag === undefined ? written !== undefined && written === digest : written === undefined
}
