import { type Build, type Entry, isBuild, keyOf } from '../../../base/archive/import-entries.ts'
import { delaysMs } from './plan.ts'

/** The kubelet delivers a change of a ConfigMap within two minutes. */
const deliveryMs = 150_000

/** Tracks when a node's entries arrived, and which of them the ConfigMap has. */
export class EntryArrivals {
  /** The content of the ConfigMap, by `keyOf`. Undefined on a node that mounts none. */
  #recorded: ReadonlyMap<string, Entry> | undefined
  /** The entries that arrived while this node was running, by `keyOf`. */
  readonly #arrivals = new Map<string, { readonly atMs: number; wasRecorded: boolean }>()

  add(keys: readonly string[], atMs: number): void {
    for (const key of keys) this.#arrivals.set(key, { atMs, wasRecorded: this.#recorded?.has(key) === true })
  }

  /** Forgets the arrivals of all other entries. */
  retain(keys: ReadonlySet<string>): void {
    for (const key of this.#arrivals.keys()) if (!keys.has(key)) this.#arrivals.delete(key)
  }

  setRecorded(entries: readonly Entry[]): void {
    this.#recorded = new Map(entries.map((entry) => [keyOf(entry), entry]))
    for (const [key, arrival] of this.#arrivals) arrival.wasRecorded ||= this.#recorded.has(key)
  }

  /** Whether the plugin may still be passing an entry to its first holders. */
  isNew(build: Build, nowMs: number): boolean {
    const arrival = this.#arrivals.get(keyOf(build))
    return arrival !== undefined && nowMs - arrival.atMs < delaysMs.start
  }

  unrecorded(entries: readonly Entry[]): Entry[] {
    return entries.filter((entry) => !this.#recorded?.has(keyOf(entry)))
  }

  /** The entries that the ConfigMap should have by now. A missing removal matters only if the ConfigMap has the import. */
  overdue(entries: readonly Entry[], nowMs: number): Entry[] {
    if (this.#recorded === undefined) return []
    const names = new Set(this.#recorded.values().flatMap((entry) => (isBuild(entry) ? [entry.name] : [])))
    return this.unrecorded(entries).filter((entry) => {
      const arrival = this.#arrivals.get(keyOf(entry))
      const isLate = arrival === undefined || arrival.wasRecorded || nowMs - arrival.atMs >= deliveryMs
      return isLate && (isBuild(entry) || names.has(entry.name))
    })
  }
}
