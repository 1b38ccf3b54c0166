import { type ByteRange, parseRangeHeader } from '../../../base/core/byte-range.ts'
import { askAgain } from '../http/oci-error.ts'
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
  const range: ByteRange = typeof asked === 'string' ? { start: 0, end: blob.sizeBytes - 1 } : asked
  const canRetry = exchange.rights.role === 'peer'
  const checks = { integrity, canRetry, expectedSizeBytes: services.cache.likelySize(digest) }
  if (asked === 'unsatisfiable') {
    // The range may lie in the missing part of a truncated file.
    const guard =
      blob.sizeBytes > 0 ? await integrity?.guard(digest, blob, { ...checks, isWhole: false }) : undefined
    if (guard?.kind === 'damaged') return { range, reached: 0, damaged: true }
    if (guard?.kind !== 'verifying') return void unsatisfiable(exchange, blob.sizeBytes)
  } else {
    const { hot, slabs } = services
    const begin = () => beginBody(exchange, digest, blob.sizeBytes, range, asked !== 'whole')
    const { out, reserve } = exchange
    const sent = await sendLocalBlob({ digest, blob, range, out, reserve, slabs, hot, begin, ...checks })
    if (sent.verifying !== true) return { range, ...sent }
  }
  const failure = unavailable({
    code: 'verifying',
    text: `this node is still verifying its copy of ${digest}`,
  })
  exchange.fail(canRetry ? { ...failure, ...askAgain } : failure)
  return undefined
}
