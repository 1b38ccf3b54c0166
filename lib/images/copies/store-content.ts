import { createHash } from 'node:crypto'
import { createContainerdReader } from '../../adapters/stores/containerd/blob-reader.ts'
import { createOciLayoutReader } from '../../adapters/stores/oci-layout/blob-reader.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import type { BlobReader } from '../../base/core/content-store.ts'
import { StarlingError } from '../../base/core/errors.ts'
import { unavailable } from './download.ts'
import type { PeerContent } from './peer-content.ts'

const chunkBytes = 2 ** 20

export function openStoreReader(store: NodeConfig['store']): BlobReader {
  return store.type === 'containerd'
    ? createContainerdReader({ ...store, kind: 'containerd' })
    : createOciLayoutReader({ kind: 'oci-layout', path: store.path })
}

/** This node's own blobs. Unlike the mirror, the store also has the images of registries that are not shared. */
export function storeContent(reader: BlobReader): PeerContent {
  return {
    async has(_kind, digest) {
      const blob = await reader.open(digest)
      await blob?.close()
      return blob !== undefined
    },
    async *read(_kind, digest) {
      const blob = await reader.open(digest)
      if (blob === undefined) throw unavailable(digest, 'it has been deleted from this node')
      const hash = createHash('sha256')
      try {
        for (let offset = 0; offset < blob.sizeBytes;) {
          const buffer = Buffer.allocUnsafe(Math.min(chunkBytes, blob.sizeBytes - offset))
          const chunk = buffer.subarray(0, await blob.read(buffer, offset))
          if (chunk.length === 0) break
          offset += chunk.length
          hash.update(chunk)
          yield chunk
        }
      } finally {
        await blob.close()
      }
      if (`sha256:${hash.digest('hex')}` !== digest) {
        throw new StarlingError('STORE_INVALID', `this node's copy of ${digest} is corrupt`, {
          hint: 'export the image on another node',
        })
      }
    },
  }
}
