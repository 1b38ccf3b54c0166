// How k0s (pkg/component/worker/ocibundle.go) and K3s (pkg/agent/containerd) load the bundles in their images directories.

import type { Digest } from '../../../../lib/base/core/digest.ts'
import { imageLabels } from '../../../../lib/base/core/image-labels.ts'
import type { Labels } from '../../../../lib/base/core/image-writer.ts'
import type { MemoryStore } from './memory-store.ts'

export const bundleFile = '/var/lib/k0s/images/apps.tar'
const marks = {
  k0s: ['io.k0sproject.ocibundle-paths', JSON.stringify({ [bundleFile]: '2026-01-01T00:00:00Z' })],
  k3s: ['io.cattle.k3s.pinned', 'pinned'],
  rke2: ['io.cattle.rke2.pinned', 'pinned'],
} as const

export class Distribution {
  kind: keyof typeof marks = 'k0s'
  /** The builds in the node's bundles, by tag. */
  readonly bundles = new Map<string, { digest: Digest; blobs: readonly (readonly [Digest, Uint8Array])[] }>()

  /** Puts a stored build into a bundle, which the running distribution loads. */
  add(store: MemoryStore, name: string, digest: Digest): void {
    const parts = store.partsOf(digest)
    this.bundles.set(name, { digest, blobs: [...store.blobs].filter(([part]) => parts.includes(part)) })
    this.#load(store, name)
  }

  /** K3s keeps its labels until its next start. */
  remove(store: MemoryStore, name: string): void {
    if (this.bundles.delete(name) && this.kind === 'k0s') this.#unpin(store, [name])
  }

  start(store: MemoryStore): void {
    if (this.kind !== 'k0s') this.#unpin(store, [...store.images.keys()])
    for (const name of this.bundles.keys()) this.#load(store, name)
  }

  #load(store: MemoryStore, name: string): void {
    const { digest, blobs } = this.bundles.get(name) ?? { blobs: [] }
    if (digest === undefined) return
    for (const [part, bytes] of blobs) store.blobs.set(part, bytes)
    const [key, value] = marks[this.kind]
    const pin: Labels = { [imageLabels.pinned]: 'pinned', [key]: value }
    store.name(name, digest, { ...store.images.get(name)?.labels, ...pin }, name)
    // CRI adds the image's ID, and K3s from 1.35 a name by digest.
    store.name(store.idOf(digest), digest, {}, name)
    if (this.kind === 'k3s') store.name(`${name.replace(/:\w+$/, '')}@${digest}`, digest, pin, name)
  }

  #unpin(store: MemoryStore, names: readonly string[]): void {
    const [key] = marks[this.kind]
    for (const name of names)
      if (store.images.get(name)?.labels[key])
        void store.writer.labelImage(name, { [key]: undefined, [imageLabels.pinned]: undefined })
  }
}
