import { createOciLayoutReader } from '../../../lib/adapters/stores/oci-layout/blob-reader.ts'
import { MemoryBlobs } from './harness.ts'

/** Blobs in an OCI layout, opened with the production reader. */
export class FileBlobs extends MemoryBlobs {
  readonly #path: string

  /** @param path the layout directory */
  constructor(path: string) {
    super()
    this.#path = path
  }

  override reader() {
    return createOciLayoutReader({ kind: 'oci-layout', path: this.#path })
  }
}
