import type { StoreChange, StoreImage } from '../../base/core/content-store.ts'
import { formatReference, parseStoredName } from '../../base/core/reference.ts'
import type { NewEvent } from './event-log.ts'

/** Tracks the image names in the local store, and emits an event when a tag is added, updated or removed. */
export class ImageEvents {
  readonly #emit: (event: NewEvent) => void
  /** Target digest by image name. Undefined until the first store listing, which emits no events. */
  #known: Map<string, string> | undefined

  constructor(emit: (event: NewEvent) => void) {
    this.#emit = emit
  }

  stored(change: StoreChange): void {
    if (change.type === 'image-put') this.#put(change.image)
    else if (change.type === 'image-deleted') this.#gone(change.name)
    else if (change.type === 'snapshot') {
      if (this.#known === undefined) {
        this.#known = new Map(change.images.map(({ name, target }) => [name, target]))
        return
      }
      const names = new Set(change.images.map(({ name }) => name))
      for (const name of [...this.#known.keys()]) if (!names.has(name)) this.#gone(name)
      for (const image of change.images) this.#put(image)
    }
  }

  #put({ name, target }: StoreImage): void {
    const before = this.#known?.get(name)
    this.#known?.set(name, target)
    if (before === target) return
    const subject = tagged(name)
    if (subject === undefined) return
    const text =
      before === undefined ? 'was added to this node' : `now points to ${target.slice(0, 19)} on this node`
    this.#emit({ kind: 'image', code: 'appeared', subject, text: `${subject} ${text}` })
  }

  #gone(name: string): void {
    const subject = tagged(name)
    if (this.#known?.delete(name) !== true || subject === undefined) return
    this.#emit({ kind: 'image', code: 'gone', subject, text: `${subject} was removed from this node` })
  }
}

/** Returns the reference only for a plain tag. CRI also names each image by digest, which would duplicate events. */
function tagged(name: string): string | undefined {
  const reference = parseStoredName(name)
  return reference?.tag === undefined || reference.digest !== undefined
    ? undefined
    : formatReference(reference)
}
