// Completes a copy from its sources. Each source verifies the digest of the data that it returns.

import type { RegistryClient } from '../../adapters/upstream/registry-client.ts'
import type { Digest } from '../../base/core/digest.ts'
import type { BlobName } from '../../base/core/lookup.ts'
import { download, unavailable } from './download.ts'
import type { MirrorAnswer, MirrorRequest } from './mirror-client.ts'
import type { PeerContent } from './peer-content.ts'

export interface WantedBlob {
  readonly kind: 'manifests' | 'blobs'
  readonly digest: Digest
  readonly sizeBytes?: number | undefined
}

/** Returns a reader from the first source that has the blob, or undefined if none has it. */
export async function locateBlob(
  { kind, digest, sizeBytes }: WantedBlob,
  sources: readonly PeerContent[],
): Promise<(() => AsyncIterable<Uint8Array>) | undefined> {
  for (const source of sources)
    if (await source.has(kind, digest)) return () => source.read(kind, digest, sizeBytes)
  return undefined
}

/** Like `locateBlob`, but chooses the source only when the data is needed. @throws StarlingError NOT_FOUND */
export async function* readBlob(
  blob: WantedBlob,
  sources: readonly PeerContent[],
): AsyncGenerator<Uint8Array> {
  const read = await locateBlob(blob, sources)
  if (read === undefined) throw unavailable(blob.digest, 'no node has it')
  yield* read()
}

/**
 * The layers that a registry serves without credentials.
 * @param before is awaited ahead of each chunk
 */
export function registryContent(
  client: Pick<RegistryClient, 'blobAccess' | 'openBlob'>,
  { registry, repository }: Omit<BlobName, 'digest'>,
  { signal, before }: { readonly signal?: AbortSignal; readonly before?: () => Promise<void> } = {},
): PeerContent {
  return {
    has: async (kind, digest) =>
      kind === 'blobs' && (await client.blobAccess({ registry, repository, digest })).access === 'serves',
    async *read(_kind, digest, sizeBytes = 0) {
      async function ask({ fromByte = 0 }: MirrorRequest): Promise<MirrorAnswer> {
        signal?.throwIfAborted()
        const body = await client.openBlob({ registry, repository, digest }, fromByte, signal)
        if (body === undefined) return { ok: false, status: 404, reason: `${registry} does not serve it` }
        return {
          ok: true,
          body,
          headers: { 'content-length': String(sizeBytes - fromByte), ...body.headers },
        }
      }
      const what = `${digest} of ${registry}/${repository}`
      let received = 0
      for await (const chunk of download({ ask }, { path: '', digest, sizeBytes, what })) {
        received += chunk.length
        if (received > sizeBytes) throw unavailable(what, `${registry} sent more than ${sizeBytes} bytes`)
        await before?.()
        yield chunk
      }
    },
  }
}
