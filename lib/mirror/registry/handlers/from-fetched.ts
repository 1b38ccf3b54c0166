// To resolve a tag for its platform, a node reads the manifest and the configuration from a holder. Containerd requests them next.

import { needsRegistry } from '../../../base/archive/embedded-data.ts'
import type { Found } from '../../../base/core/lookup.ts'
import { beginBody } from './blob-answer.ts'
import type { Exchange } from './exchange.ts'
import type { BlobRequest } from './sources.ts'

/** Returns the content that the lookup has brought, and reports its peer as the source. Content that a peer may not serve is skipped. */
export function takeFetched(exchange: Exchange, { fetched, holders }: Found): Uint8Array | undefined {
  if (fetched === undefined || needsRegistry(fetched.bytes)) return undefined
  const { bytes, peer } = fetched
  exchange.source = 'peer'
  exchange.reason = {
    code: 'peer',
    text: `from ${peer} (1 of ${holders} ${holders === 1 ? 'holder' : 'holders'})`,
  }
  exchange.peers = [peer]
  exchange.shares = [{ peer, bytes: bytes.length }]
  return bytes
}

/** Serves a complete configuration that the lookup has brought. */
export async function fromFetched({ exchange, found, rangeHeader }: BlobRequest): Promise<boolean> {
  const bytes = rangeHeader === undefined ? takeFetched(exchange, found) : undefined
  if (bytes === undefined) return false
  beginBody(exchange, found.digest, bytes.length, { start: 0, end: bytes.length - 1 }, false)
  exchange.out.finishWith(bytes)
  return true
}
