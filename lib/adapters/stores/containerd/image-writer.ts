import { randomBytes } from 'node:crypto'
import { type Digest, isDigest } from '../../../base/core/digest.ts'
import {
  expiring,
  mergeImportLabels,
  mergeSourceLabel,
  sourcePrefix,
} from '../../../base/core/image-labels.ts'
import type {
  ImageWriter,
  ImportTransaction,
  Labels,
  NewImage,
  StoredBlob,
} from '../../../base/core/image-writer.ts'
import { nameAnnotations } from '../oci-layout/layout.ts'
import { writeBlob } from './blob-write.ts'
import { ContainerdClient } from './client.ts'
import { readSmallBlob } from './manifests.ts'
import { probeSocket } from './probe.ts'
import { createLease, createName, deleteLease, deleteName, labelName, maskOf } from './records.ts'

const leaseLabel = 'starling.io/import'

/**
 * Writes images through containerd's API. A lease protects each import from garbage collection, and `begin` deletes the
 * leases of interrupted imports.
 * @throws StarlingError STORE_UNAVAILABLE
 */
export async function createContainerdImageWriter(socket: string, namespace: string): Promise<ImageWriter> {
  await probeSocket(socket)
  const client = new ContainerdClient(socket)
  const sizeOf = async (digest: Digest) => (await client.contentInfo(namespace, digest))?.sizeBytes
  return {
    kind: 'containerd',
    async begin() {
      const interrupted = await client.leases(namespace, leaseLabel)
      for (const id of interrupted) await deleteLease(client, namespace, id)
      if (interrupted.length > 0) await collectGarbage(client, namespace)
      const lease = `starling-import-${randomBytes(8).toString('hex')}`
      await createLease(client, namespace, lease, { [leaseLabel]: 'true', ...expiring(Date.now()) })
      return new ContainerdTransaction(client, namespace, lease)
    },
    async images() {
      const images = await client.images(namespace)
      return images.flatMap(({ name, target, labels }) => {
        const digest = target?.digest ?? ''
        const { [nameAnnotations.containerd]: full, [nameAnnotations.oci]: short } = target?.annotations ?? {}
        const archiveName = full ?? short
        return isDigest(digest)
          ? [{ namespace, name, target: digest, labels, ...(archiveName && { archiveName }) }]
          : []
      })
    },
    async labelImage(name, changes) {
      const image = await client.image(namespace, name)
      if (image === undefined) return false
      const labels = Object.fromEntries(Object.entries(changes).map(([key, value]) => [key, value ?? '']))
      return labelName(client, namespace, image, labels)
    },
    async removeImages(names) {
      for (const name of names) await deleteName(client, namespace, name)
      if (names.length > 0) await collectGarbage(client, namespace)
    },
    async hasSource(digest) {
      const info = await client.contentInfo(namespace, digest)
      return Object.keys(info?.labels ?? {}).some((key) => key.startsWith(sourcePrefix))
    },
    labelBlob: (digest, labels) => labelBlob(client, namespace, digest, labels),
    sizeOf,
    readSmall: (digest) => readSmallBlob(client, namespace, digest),
    async close() {
      client.close()
    },
  }
}

class ContainerdTransaction implements ImportTransaction {
  readonly #client: ContainerdClient
  readonly #namespace: string
  readonly #lease: string
  #count = 0
  #isPublished = false

  constructor(client: ContainerdClient, namespace: string, lease: string) {
    this.#client = client
    this.#namespace = namespace
    this.#lease = lease
  }

  addBlob(source: AsyncIterable<Uint8Array>): Promise<StoredBlob> {
    this.#count += 1
    const place = { namespace: this.#namespace, lease: this.#lease, ref: `${this.#lease}-${this.#count}` }
    return writeBlob(this.#client, place, source)
  }

  async sizeOf(digest: Digest): Promise<number | undefined> {
    return (await this.#client.contentInfo(this.#namespace, digest))?.sizeBytes
  }

  readSmall(digest: Digest): Promise<Uint8Array | undefined> {
    return readSmallBlob(this.#client, this.#namespace, digest)
  }

  async publish(blobs: ReadonlyMap<Digest, Labels>, images: readonly NewImage[]): Promise<void> {
    for (const [digest, labels] of blobs) await labelBlob(this.#client, this.#namespace, digest, labels)
    for (const { name, target, labels } of images) {
      const { mediaType, digest, sizeBytes: size } = target
      const image = { name, labels, target: { mediaType, digest, size } }
      if (await createName(this.#client, this.#namespace, image, this.#lease)) continue
      const before = await this.#client.image(this.#namespace, name)
      const merged = { ...image, labels: mergeImportLabels(labels, before?.labels ?? {}) }
      const request = { image: merged, updateMask: maskOf(labels, 'target') }
      await this.#client.change('imageUpdate', request, this.#namespace, this.#lease)
    }
    this.#isPublished = true
  }

  async close(): Promise<void> {
    await deleteLease(this.#client, this.#namespace, this.#lease)
    if (this.#count > 0 && !this.#isPublished) await collectGarbage(this.#client, this.#namespace)
  }
}

/** Adds labels to a blob, if it is present. */
export async function labelBlob(
  client: ContainerdClient,
  namespace: string,
  digest: Digest,
  added: Labels,
): Promise<void> {
  const info = await client.contentInfo(namespace, digest)
  if (info === undefined) return
  const labels = Object.fromEntries(
    Object.entries(added).map(([key, value]) => [
      key,
      key.startsWith(sourcePrefix) ? mergeSourceLabel(key, info.labels[key], value) : value,
    ]),
  )
  if (Object.entries(labels).some(([key, value]) => info.labels[key] !== value))
    await client.change('contentUpdate', { info: { digest, labels }, updateMask: maskOf(labels) }, namespace)
}

/**
 * Frees disk space now, because containerd may schedule its next collection minutes later. Its API collects only as part of a
 * deletion. After a failure or timeout, the scheduled collection still runs.
 */
export async function collectGarbage(client: ContainerdClient, namespace: string): Promise<void> {
  const id = `starling-collect-${randomBytes(8).toString('hex')}`
  await createLease(client, namespace, id, { [leaseLabel]: 'true' })
    .then(() => client.change('leaseDelete', { id, sync: true }, namespace))
    .catch(() => {})
}
