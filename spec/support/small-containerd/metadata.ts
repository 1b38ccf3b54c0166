import { EventEmitter } from 'node:events'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import type { ContentInfoMessage, ImageMessage } from '../../../lib/adapters/stores/containerd/protocol.ts'
import type { Labels } from '../../../lib/base/core/image-writer.ts'
import { stringField } from '../scripted-containerd.ts'

export const referencePrefix = 'containerd.io/gc.ref.content'

export interface Lease {
  readonly id: string
  readonly labels: Labels
  readonly resources: Set<string>
}

export interface Namespace {
  readonly name: string
  readonly images: Map<string, ImageMessage>
  readonly contents: Map<string, ContentInfoMessage>
  readonly leases: Map<string, Lease>
}

/** Applies an update's mask to labels. An empty value removes a label. */
export function updatedLabels(old: Labels, given: Labels, paths: readonly string[]): Labels {
  const keys = paths.flatMap((path) => /^labels\.(.*)/.exec(path)?.[1] ?? [])
  const isReplaced = paths.length === 0 || paths.includes('labels')
  const all = isReplaced
    ? given
    : { ...old, ...Object.fromEntries(keys.map((key) => [key, given[key] ?? ''])) }
  return Object.fromEntries(Object.entries(all).filter(([, value]) => value !== ''))
}

/** Containerd's records, with its garbage collection. The namespaces share the files of their blobs. */
export class Metadata {
  readonly contentPath: string
  readonly namespaces = new Map<string, Namespace>()
  readonly events = new EventEmitter<{ event: [envelope: object] }>().setMaxListeners(0)

  constructor(contentPath: string) {
    this.contentPath = contentPath
  }

  in(name: string): Namespace {
    const known = this.namespaces.get(name) ?? {
      name,
      images: new Map(),
      contents: new Map(),
      leases: new Map(),
    }
    this.namespaces.set(name, known)
    return known
  }

  blobFile(digest: string): string {
    return join(this.contentPath, 'blobs', ...digest.split(':'))
  }

  /** The size of a blob that any namespace has. */
  sharedSize(digest: string): number | undefined {
    return [...this.namespaces.values()].find(({ contents }) => contents.has(digest))?.contents.get(digest)
      ?.size
  }

  emit({ name }: Namespace, topic: string, subject: string): void {
    this.events.emit('event', { namespace: name, topic, event: { value: stringField(subject) } })
  }

  putImage(namespace: Namespace, image: ImageMessage): void {
    const topic = namespace.images.has(image.name) ? '/images/update' : '/images/create'
    const atMs = performance.timeOrigin + performance.now()
    const [seconds, nanos] = [Math.floor(atMs / 1000), Math.floor((atMs % 1000) * 1e6)]
    namespace.images.set(image.name, { ...image, updatedAt: { seconds, nanos } })
    this.emit(namespace, topic, image.name)
  }

  deleteImage(namespace: Namespace, name: string): void {
    namespace.images.delete(name)
    this.emit(namespace, '/images/delete', name)
  }

  /** Records a blob whose file exists. */
  addBlob(namespace: Namespace, info: ContentInfoMessage): void {
    namespace.contents.set(info.digest, info)
    this.emit(namespace, '/content/create', info.digest)
  }

  /** Deletes the blobs to which no image and no lease refers. As in containerd, this emits no event. */
  collect(): void {
    for (const { images, contents, leases } of this.namespaces.values()) {
      const live = new Set([
        ...images.values().map(({ target }) => target?.digest ?? ''),
        ...leases.values().flatMap(({ resources }) => resources),
      ])
      for (const digest of live)
        for (const [key, child] of Object.entries(contents.get(digest)?.labels ?? {}))
          if (key.startsWith(referencePrefix)) live.add(child)
      for (const digest of new Set(contents.keys()).difference(live)) {
        contents.delete(digest)
        if (this.sharedSize(digest) === undefined) rmSync(this.blobFile(digest), { force: true })
      }
    }
  }
}
