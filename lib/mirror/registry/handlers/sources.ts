import type { ByteRange } from '../../../base/core/byte-range.ts'
import { listedLayerParameter } from '../../../base/core/candidate.ts'
import { isPossibleSize } from '../../../base/core/digest.ts'
import type { Candidate, Found, LookupAnswer } from '../../../base/core/lookup.ts'
import type { LocalBlob } from '../local/local-store.ts'
import type { Exchange } from './exchange.ts'
import { storeFailed } from './reasons.ts'
import type { Needs } from './services.ts'

/** A blob request whose lookup succeeded. */
export interface BlobRequest<Answer = Found> {
  readonly exchange: Exchange
  /** The repository. */
  readonly name: string
  readonly found: Answer
  /** The `Range` header, unless `If-Range` rules it out. */
  readonly rangeHeader: string | undefined
  /** The remainder of a response that another source started. */
  readonly resume?: { readonly range: ByteRange; readonly sizeBytes: number }
}

/** Responds to a blob request, or returns false without having sent anything. */
export type BlobResponder<Deps> = (request: BlobRequest, deps: Deps) => Promise<boolean>

/** The path and query of the request to a peer. */
export function peerPath(
  kind: 'blobs' | 'manifests',
  name: string,
  found: Pick<Found, 'digest' | 'registry' | 'isListedLayer'>,
): string {
  const mark = found.isListedLayer ? `&${listedLayerParameter}=1` : ''
  return `/v2/${name}/${kind}/${found.digest}?ns=${encodeURIComponent(found.registry)}${mark}`
}

/** The candidates for a transfer, with holders that need not hash the blob ahead of their equals. `sizeBytes` is undefined for a range. */
export async function orderedSources(
  { limits, preferHashed }: Needs<'limits' | 'preferHashed'>,
  { digest, candidates, source }: Found,
  path: string,
  sizeBytes: number | undefined,
): Promise<readonly Candidate[]> {
  if (source === 'parent' || limits.transfer.verify !== 'full' || sizeBytes === undefined) return candidates
  return (await preferHashed?.({ digest, path, candidates, sizeBytes })) ?? candidates
}

/**
 * Opens the blob if the catalog lists it locally. If that fails, it notifies the control plane and returns undefined.
 */
export async function openLocal(
  exchange: Exchange,
  services: Needs<'control' | 'store'>,
  found: Extract<LookupAnswer, { found: true }>,
): Promise<LocalBlob | undefined> {
  if (found.source !== 'store') return undefined
  try {
    const blob = await services.store.open(found.digest)
    if (blob !== undefined) {
      if (isPossibleSize(found.digest, blob.sizeBytes)) return blob
      blob.close()
      exchange.reason = { code: 'store-failed', text: `the local copy of ${blob.sizeBytes} bytes is damaged` }
      services.control.damaged(found.digest)
      return undefined
    }
    exchange.reason = { code: 'store-failed', text: 'the blob is missing from the local store' }
  } catch (error) {
    exchange.reason = storeFailed(error)
  }
  services.control.missing(found.digest)
  return undefined
}
