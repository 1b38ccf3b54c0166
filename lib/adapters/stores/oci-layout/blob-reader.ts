import { open } from 'node:fs/promises'
import type { BlobReader, BlobSource } from '../../../base/core/content-store.ts'
import { parseDigest } from '../../../base/core/digest.ts'
import { blobPath, isAbsent, openFlags } from '../content-folder.ts'
import { fileBlob, trackHandles, unreadable } from '../tracked-reader.ts'

/** Reads blobs directly from the files of an OCI image layout. */
export function createOciLayoutReader(source: BlobSource & { kind: 'oci-layout' }): BlobReader {
  return trackHandles({
    async open(digest) {
      const file = await open(blobPath(source.path, parseDigest(digest)), openFlags).catch((error) => {
        if (isAbsent(error)) return undefined
        throw unreadable(digest, error)
      })
      return file && fileBlob(file, digest)
    },
    async close() {},
  })
}
