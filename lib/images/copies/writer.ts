import type { NodeConfig } from '../../base/core/config.ts'
import type { ImageWriter, ImportTransaction } from '../../base/core/image-writer.ts'

const kubernetesNamespace = 'k8s.io'

/**
 * Opens a writer for the configured store, loading only that adapter.
 * @throws StarlingError STORE_UNAVAILABLE
 */
export async function openWriter(store: NodeConfig['store']): Promise<ImageWriter> {
  if (store.type === 'containerd') {
    const { createContainerdImageWriter } = await import('../../adapters/stores/containerd/image-writer.ts')
    const { namespaces } = store
    const own = namespaces.includes(kubernetesNamespace) ? kubernetesNamespace : namespaces[0]
    return createContainerdImageWriter(store.socket, own ?? kubernetesNamespace)
  }
  const { createLayoutImageWriter } = await import('../../adapters/stores/oci-layout/image-writer.ts')
  return createLayoutImageWriter(store.path)
}

export async function withWriter<T>(
  store: NodeConfig['store'],
  work: (writer: ImageWriter) => Promise<T>,
): Promise<T> {
  const writer = await openWriter(store)
  return work(writer).finally(() => writer.close())
}

export async function inTransaction<T>(
  writer: ImageWriter,
  work: (transaction: ImportTransaction) => Promise<T>,
): Promise<T> {
  const transaction = await writer.begin()
  return work(transaction).finally(() => transaction.close())
}
