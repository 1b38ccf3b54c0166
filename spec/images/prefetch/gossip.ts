import type { CatalogMark } from '../../../lib/base/core/cluster.ts'
import type { PrefetchCluster } from '../../../lib/images/prefetch/plan/cluster.ts'

/** The marks and holders of a cluster, which reach the other nodes after a delay. */
export class MarkGossip {
  nowMs = 1_800_000_000_000
  /** The number of changes to any node's marks. */
  messages = 0
  readonly #zones: readonly number[]
  readonly #delayMs: number
  readonly #sent = new Map<string, string>()
  readonly #delivered = new Map<string, readonly CatalogMark[]>()
  readonly #byText = new Map<string, Map<string, { peerId: string; value: number }>>()
  /** For each digest, the number of holders in each zone. */
  readonly #holders = new Map<string, number[]>()
  #pending: { readonly atMs: number; readonly deliver: () => void }[] = []

  /** @param zones the zone of each node */
  constructor(zones: readonly number[], delayMs = 0) {
    this.#zones = zones
    this.#delayMs = delayMs
  }

  /** Returns whether a message has arrived. */
  advance(byMs = 0): boolean {
    this.nowMs += byMs
    const due = this.#pending.filter(({ atMs }) => atMs <= this.nowMs)
    this.#pending = this.#pending.slice(due.length)
    for (const { deliver } of due) deliver()
    return due.length > 0
  }

  announce(node: number, service: string, marks: readonly CatalogMark[]): void {
    const [key, peerId, text] = [`${node} ${service}`, String(node), JSON.stringify(marks)]
    if ((this.#sent.get(key) ?? '[]') === text) return
    this.#sent.set(key, text)
    this.messages += 1
    this.#later(() => {
      for (const mark of this.#delivered.get(key) ?? [])
        this.#byText.get(mark.registry + mark.text)?.delete(peerId)
      for (const { registry, text, value = 0 } of marks) {
        const nodes = this.#byText.get(registry + text) ?? new Map()
        this.#byText.set(registry + text, nodes.set(peerId, { peerId, value }))
      }
      this.#delivered.set(key, marks)
    })
  }

  hold(node: number, digest: string): void {
    this.#later(() => {
      const [counts, zone] = [this.#holders.get(digest) ?? [], this.#zones[node] ?? 0]
      counts[zone] = (counts[zone] ?? 0) + 1
      this.#holders.set(digest, counts)
    })
  }

  #later(deliver: () => void): void {
    this.#pending.push({ atMs: this.nowMs + this.#delayMs, deliver })
  }

  view(node: number, more: Partial<PrefetchCluster> = {}): PrefetchCluster {
    const [self, zone = 0] = [String(node), this.#zones[node]]
    const size = { near: this.#zones.filter((one) => one === zone).length, all: this.#zones.length }
    return {
      self,
      registries: () => ['registry.test', 'other.test'],
      marked: ({ registry, text }) =>
        [...(this.#byText.get(registry + text)?.values() ?? [])].filter(({ peerId }) => peerId !== self),
      size: () => size,
      isNear: (peerId) => this.#zones[Number(peerId)] === zone,
      holders: (_, digest) => {
        const counts = this.#holders.get(digest) ?? []
        return { near: counts[zone] ?? 0, all: counts.reduce((sum, count) => sum + count, 0) }
      },
      offers: () => true,
      repositoriesOf: () => [],
      isPublic: () => false,
      isExcluded: () => false,
      ...more,
    }
  }
}
