import type { NodeConfig } from '../../base/core/config.ts'
import type { ImageWriter, LabelledImage } from '../../base/core/image-writer.ts'
import {
  type KeptStore,
  keptCopyOf,
  keptLabels,
  keptName,
  removedMeanwhile,
  tagNameOf,
} from '../../base/core/kept-image.ts'
import { withImportLock } from './lock.ts'
import { inTransaction, withWriter } from './writer.ts'

/** Opens the kept copies of the configured store, loading only that adapter. */
export async function openKeptStore(config: NodeConfig): Promise<KeptStore> {
  if (config.store.type !== 'containerd') return layoutCopies(config)
  const { ContainerdCopies } = await import('../../adapters/stores/containerd/kept-copies.ts')
  return new ContainerdCopies(config.store.socket)
}

/** The `keptName` of the copy to which a name belongs. */
export function ownerOf({ labels }: Pick<LabelledImage, 'labels'>): string | undefined {
  const copy = keptCopyOf(labels)
  return copy && keptName(copy)
}

/** An image layout has neither namespaces nor leases, so only a label tells a copy's names from the others. */
function layoutCopies({ store, dataDir }: NodeConfig): KeptStore {
  const closed = new AbortController()
  const change = (work: (writer: ImageWriter, stored: readonly LabelledImage[]) => Promise<void>) =>
    withImportLock(dataDir, closed, () =>
      withWriter(store, async (writer) => work(writer, await writer.images())),
    )
  return {
    save: (copy, { target, blobs, tags, isRenewal }) =>
      change(async (writer, stored) => {
        if (isRenewal && !stored.some(({ name }) => name === keptName(copy))) throw removedMeanwhile(copy)
        const isFree = (name: string) => !stored.some((one) => one.name === name && !ownerOf(one))
        const names = [keptName(copy)]
        const labels = keptLabels(copy)
        await inTransaction(writer, async (transaction) => {
          for (const blob of blobs) if (!blob.isLocal) await transaction.addBlob(blob.read())
          names.unshift(
            ...tags()
              .map((tag) => tagNameOf(copy, tag))
              .filter(isFree),
          )
          await transaction.publish(
            new Map(blobs.map(({ digest }) => [digest, {}])),
            names.map((name) => ({ name, target, labels })),
          )
        })
        const former = stored.filter((one) => ownerOf(one) === keptName(copy) && !names.includes(one.name))
        await writer.removeImages(former.map(({ name }) => name))
      }),
    release: (images) =>
      change((writer, stored) => {
        const owners = new Set(images.map(keptName))
        return writer.removeImages(stored.flatMap((one) => (owners.has(ownerOf(one) ?? '') ? one.name : [])))
      }),
    // No pull reuses a layout's files, and a download replaces the damaged one.
    discard: async () => {},
    // The next transaction deletes the remains of an interrupted one.
    sweep: async () => {},
    close: () => closed.abort(),
  }
}
