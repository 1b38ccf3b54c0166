import { type ByteRange, parseRangeHeader } from '../../core/byte-range.ts'
import { askAgain } from '../http/oci-error.ts'
import { hopHeader } from '../http/request.ts'
import type { LocalBlob } from '../local/local-store.ts'
import { beginBody, unsatisfiable } from './blob-answer.ts'
import { unavailable } from './exchange.ts'
import { type LocalSent, sendLocalBlob } from './local-blob.ts'
import type { Needs, RegistryServices } from './services.ts'
import type { BlobRequest } from './sources.ts'

export type OpenBlobDeps = Needs<'cache' | 'hot' | 'slabs'>

/** Sends the requested range of an open file. Returns undefined if the client received an error instead. */
export async function sendOpenBlob(
  { exchange, found: { digest }, rangeHeader }: BlobRequest,
  services: OpenBlobDeps,
  blob: LocalBlob,
  integrity: RegistryServices['integrity'],
): Promise<(LocalSent & { readonly range: ByteRange }) | undefined> {
  const asked = parseRangeHeader(rangeHeader, blob.sizeBytes)
  if (asked === 'unsatisfiable') {
    unsatisfiable(exchange, blob.sizeBytes)
    return undefined
  }
  const range: ByteRange = asked === 'whole' ? { start: 0, end: blob.sizeBytes - 1 } : asked
  const { hot, slabs } = services
  const begin = () => beginBody(exchange, digest, blob.sizeBytes, range, asked !== 'whole')
  const canRetry = exchange.headers[hopHeader] === '1'
  const checks = { integrity, canRetry, expectedSizeBytes: services.cache.likelySize(digest) }
  const sent = await sendLocalBlob({ digest, blob, range, out: exchange.out, slabs, hot, begin, ...checks })
  if (sent.verifying !== true) return { range, ...sent }
  const failure = unavailable({
    code: 'verifying',
    text: `this node is still verifying its copy of ${digest}`,
  })
  exchange.fail(canRetry ? { ...failure, ...askAgain } : failure)
  return undefined
}
