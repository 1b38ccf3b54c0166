// The store operations of a repair, in CRI's namespace.

import { randomBytes } from 'node:crypto'
import { type Digest, isDigest } from '../../../base/core/digest.ts'
import { expiring } from '../../../base/core/image-labels.ts'
import type { Labels } from '../../../base/core/image-writer.ts'
import { writeBlob } from './blob-write.ts'
import { ContainerdClient } from './client.ts'
import { collectGarbage } from './image-writer.ts'
import { lacksReferences } from './layer-references.ts'
import { readSmallBlob } from './manifests.ts'
import { deleteName, holdLease } from './records.ts'
import { criNamespace } from './timed-pins.ts'

/** Each method throws StarlingError STORE_UNAVAILABLE. */
export class RepairStore {
  readonly #client: ContainerdClient

  constructor(socket: string) {
    this.#client = new ContainerdClient(socket)
  }

  /** Rejects the pending calls. */
  [Symbol.dispose](): void {
    this.#client.close()
  }

  async targetOf(name: string): Promise<Digest | undefined> {
    const digest = (await this.#client.image(criNamespace, name))?.target?.digest ?? ''
    return isDigest(digest) ? digest : undefined
  }

  read(digest: Digest): Promise<Uint8Array | undefined> {
    return readSmallBlob(this.#client, criNamespace, digest)
  }

  async has(digest: Digest): Promise<boolean> {
    return (await this.#client.contentInfo(criNamespace, digest)) !== undefined
  }

  /** Whether containerd would collect the layers of this manifest. */
  async discardsLayersOf(manifest: Digest): Promise<boolean> {
    const info = await this.#client.contentInfo(criNamespace, manifest)
    return info !== undefined && lacksReferences(info)
  }

  /** Stores a layer to which a manifest already refers. Also throws DISK_FULL, or any error from `source`. */
  async write(digest: Digest, source: AsyncIterable<Uint8Array>, labels: Labels): Promise<void> {
    const lease = `starling-repair-${randomBytes(8).toString('hex')}`
    await using _ = await holdLease(this.#client, criNamespace, lease, expiring(Date.now()))
    await writeBlob(this.#client, { namespace: criNamespace, lease, ref: lease }, source, labels, {
      digest,
    })
  }

  /** Also frees the remains of a failed pull. */
  async removeNames(names: readonly { readonly namespace: string; readonly name: string }[]): Promise<void> {
    for (const { namespace, name } of names) await deleteName(this.#client, namespace, name)
    await collectGarbage(this.#client, criNamespace)
  }
}
