/**
 * Kept copies in a namespace of their own. Only an expiring lease holds a copy's layers, so containerd deletes them by itself a year
 * after Starling is gone. The names expire too from containerd 2.0. Before that, they stay with one manifest each.
 */

import type { Digest } from '../../../base/core/digest.ts'
import { expiring } from '../../../base/core/image-labels.ts'
import {
  type KeptCopy,
  type KeptImage,
  type KeptStore,
  keptCopyOf,
  keptId,
  keptLabels,
  keptName,
  keptNamespace as namespace,
  removedMeanwhile,
  tagNameOf,
} from '../../../base/core/kept-image.ts'
import { ContainerdClient, ignoring, isNotFound } from './client.ts'
import { collectGarbage } from './image-writer.ts'
import { discardBlob, holdBlobs } from './kept-blobs.ts'
import type { ImageMessage } from './protocol.ts'
import { createLease, createName, deleteLease, deleteName } from './records.ts'

/** The `keptId` on each name and lease of a copy. */
const idLabel = 'starling.io/kept-id'

const maxFilteredIds = 256
/** A garbage collection blocks containerd's pulls, so the conversions of a base layer share one in this interval. */
const sharedCollectionMs = 10_000

/** The `KeptCopy.masks` of a copy with a discarded blob. */
const outdatedMasks = 'outdated'

/** The lease of a copy, and the labels of its names. A lease cannot be extended, so each expiry has its own. */
export function recordsOf(copy: KeptCopy) {
  const id = keptId(copy)
  const leaseLabels = { [idLabel]: id, ...expiring(copy.untilMs, 0) }
  return { id, lease: `${id}-${copy.untilMs}`, leaseLabels, labels: { ...leaseLabels, ...keptLabels(copy) } }
}

const idOfLease = (lease: string) => lease.split('-', 1).join()

export class ContainerdCopies implements KeptStore {
  readonly #socket: string
  readonly #clients = new Set<ContainerdClient>()
  /** The copies that have a lease, but may have no name yet. */
  readonly #saving = new Set<string>()
  #collection: NodeJS.Timeout | undefined

  constructor(socket: string) {
    this.#socket = socket
  }

  /** A new connection for each operation spares the backoff of gRPC after a restart of containerd. */
  async #connected(work: (client: ContainerdClient) => Promise<void>): Promise<void> {
    using client = new ContainerdClient(this.#socket)
    this.#clients.add(client)
    await work(client).finally(() => this.#clients.delete(client))
  }

  save(copy: KeptCopy, { target, blobs, tags, isRenewal }: Parameters<KeptStore['save']>[1]): Promise<void> {
    const { id, lease, leaseLabels, labels } = recordsOf(copy)
    const descriptor = { mediaType: target.mediaType, digest: target.digest, size: target.sizeBytes }
    this.#saving.add(id)
    return this.#connected(async (client) => {
      const held = keptCopyOf((await client.image(namespace, keptName(copy)))?.labels ?? {})
      const isHeld = held?.untilMs === copy.untilMs
      const isRewritten = held?.masks !== copy.masks || blobs.some(({ isLocal }) => !isLocal)
      if (!isHeld || isRewritten) {
        await createLease(client, namespace, lease, leaseLabels)
        await holdBlobs(client, lease, blobs, {
          target: target.digest,
          isRepair: held?.masks === outdatedMasks,
          collectSoon: () => this.#collectSoon(),
        }).catch(async (error) => {
          // The new lease of a converted copy may be the only one that has its manifest.
          if (held === undefined || !(isHeld || isRewritten))
            await client.change('leaseDelete', { id: lease, sync: true }, namespace).catch(() => {})
          throw error
        })
      }
      const names = [...tags().map((tag) => tagNameOf(copy, tag)), keptName(copy)]
      const known = new Set([...(held?.tags ?? []), ...copy.tags].map(({ tag }) => tagNameOf(copy, tag)))
      for (const name of known.difference(new Set(names)))
        if ((await client.image(namespace, name))?.labels[idLabel] === id)
          await deleteName(client, namespace, name)
      for (const name of names) {
        const image = { name, labels, target: descriptor }
        if (!isRenewal || name !== keptName(copy)) await putName(client, image)
        else if (!(await updateName(client, image).then(() => true, ignoring(isNotFound)))) {
          await deleteCopies(client, (other) => other === id, [id])
          throw removedMeanwhile(copy)
        }
      }
      for (const other of isHeld && !isRewritten ? [] : await client.leases(namespace, idLabel, id))
        if (other !== lease) await deleteLease(client, namespace, other)
    }).finally(() => this.#saving.delete(id))
  }

  #collectSoon(): void {
    this.#collection ??= setTimeout(() => {
      this.#collection = undefined
      void this.#connected((client) => collectGarbage(client, namespace))
    }, sharedCollectionMs).unref()
  }

  release(images: readonly KeptImage[]): Promise<void> {
    const ids = new Set(images.map(keptId))
    return this.#connected((client) => deleteCopies(client, (id) => ids.has(id), [...ids]))
  }

  discard(digest: Digest, copies: readonly KeptCopy[]): Promise<void> {
    return this.#connected(async (client) => {
      await discardBlob(client, digest)
      // Once a pull has downloaded the blob, the copies would look complete without holding it.
      for (const copy of copies) {
        const image = await client.image(namespace, keptName(copy))
        const labels = { ...image?.labels, ...keptLabels({ ...copy, masks: outdatedMasks }) }
        if (image !== undefined) await putName(client, { name: image.name, target: image.target, labels })
      }
    })
  }

  sweep(): Promise<void> {
    return this.#connected(async (client) => {
      // In this order, a copy that is being saved appears in one of the two later lists.
      const leased = (await client.leases(namespace, idLabel)).map(idOfLease)
      const saving = [...this.#saving]
      const names = await client.images(namespace)
      const idsOf = (some: readonly ImageMessage[]) => some.map(({ labels }) => labels[idLabel] ?? '')
      const alive = new Set([...saving, ...idsOf(names.filter(({ name }) => name.includes('@')))])
      const orphans = new Set([...leased, ...idsOf(names)]).difference(alive)
      if (orphans.size > 0) await deleteCopies(client, (id) => orphans.has(id) && !this.#saving.has(id))
    })
  }

  close(): void {
    clearTimeout(this.#collection)
    for (const client of this.#clients) client.close()
  }
}

/**
 * Deletes every kept copy, and then their namespace.
 * @throws StarlingError STORE_UNAVAILABLE
 */
export async function deleteAllCopies(client: ContainerdClient): Promise<void> {
  if (!(await client.namespaces()).includes(namespace)) return
  await deleteCopies(client, () => true)
  // Containerd refuses this while a collection is pending, and an empty namespace does no harm.
  await client.change('namespaceDelete', { name: namespace }, namespace).catch(() => {})
}

/** @throws StarlingError STORE_UNAVAILABLE */
export async function hasCopies(socket: string): Promise<boolean> {
  using client = new ContainerdClient(socket)
  return (await client.leases(namespace, idLabel)).length > 0
}

/** @param ids if known, these spare a listing of all names, which has megabytes on a node with thousands of copies */
async function deleteCopies(
  client: ContainerdClient,
  isSelected: (id: string) => boolean,
  ids?: readonly string[],
): Promise<void> {
  const filter = ids && ids.length <= maxFilteredIds ? `labels."${idLabel}"~="${ids.join('|')}"` : undefined
  for (const { name, labels } of await client.images(namespace, filter))
    if (isSelected(labels[idLabel] ?? '')) await deleteName(client, namespace, name)
  for (const lease of await client.leases(namespace, idLabel))
    if (isSelected(idOfLease(lease))) await deleteLease(client, namespace, lease)
  await collectGarbage(client, namespace)
}

async function putName(client: ContainerdClient, image: ImageMessage): Promise<void> {
  if (!(await createName(client, namespace, image))) await updateName(client, image)
}

async function updateName(client: ContainerdClient, image: ImageMessage): Promise<void> {
  await client.change('imageUpdate', { image, updateMask: { paths: ['target', 'labels'] } }, namespace)
}
