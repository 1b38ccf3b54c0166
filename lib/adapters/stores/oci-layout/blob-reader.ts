import { open } from 'node:fs/promises'
import type { BlobReader, BlobSource } from '../../../base/core/content-store.ts'
import { parseDigest } from '../../../base/core/digest.ts'
import { systemErrorCode } from '../../../base/core/errors.ts'
import { blobPath, openFlags } from '../content-folder.ts'
import { fileBlob, trackHandles, unreadable } from '../tracked-reader.ts'

/** Reads blobs directly from the files of an OCI image layout. */
export function createOciLayoutReader(source: BlobSource & { kind: 'oci-layout' }): BlobReader {
  return trackHandles({
    async open(digest) {
      const file = await open(blobPath(source.path, parseDigest(digest)), openFlags).catch((error) => {
        // ELOOP: a symbolic link is not a blob.
        if (['ENOENT', 'ENOTDIR', 'ELOOP'].includes(systemErrorCode(error) ?? '')) return undefined
        throw unreadable(digest, error)
      })
      return file && fileBlob(file, digest)
    },
    async close() {},
  })
}
