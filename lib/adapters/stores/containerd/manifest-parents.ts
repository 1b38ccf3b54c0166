import type { Digest } from '../../../base/core/digest.ts'
import type { ContainerdClient } from './client.ts'

const childLabel = 'containerd.io/gc.ref.content.'
/** A filter needs a label's exact key. A parent with more manifests than this is listed regardless of its children. */
const filteredChildren = 20

/**
 * Implements `ContentStore.manifestParents`. Before containerd requests a blob's children, it records them in that blob's labels:
 * manifests under `m.0`, `m.1` and so on, and indexes under a bare number.
 */
export async function manifestParents(
  client: ContainerdClient,
  namespaces: readonly string[],
  digest: Digest,
): Promise<Digest[]> {
  const label = (key: string) => `labels."${childLabel}${key}"`
  const exact = Array.from({ length: filteredChildren }, (_, index) => `${label(`m.${index}`)}=="${digest}"`)
  const filters = [...exact, label(`m.${filteredChildren}`), label('0')]
  const parents: Digest[] = []
  for (const namespace of namespaces)
    for await (const info of client.contents(namespace, filters))
      if (Object.entries(info.labels).some(([key, child]) => child === digest && key.startsWith(childLabel)))
        parents.push(info.digest)
  return parents
}
