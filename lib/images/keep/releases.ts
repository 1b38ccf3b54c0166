import { forEachBounded } from '../../base/core/bounded.ts'
import { type KeptCopy, keptName } from '../../base/core/kept-image.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import { copyMark, type KeepCluster, type KeepNode } from './plan/cluster.ts'
import type { KeepResponse } from './plan/placement.ts'

const concurrency = 16

export interface ReleaseOptions {
  readonly cluster: () => KeepCluster | undefined
  /** Sends a request with `isLeaving`. */
  readonly confirm: (keeper: KeepNode, copy: KeptCopy) => Promise<KeepResponse>
}

/**
 * Marks lag, so two keepers could each take their copy for the second. A copy therefore counts as that only once another keeper has
 * confirmed that its own stays. If both ask each other, the one with the lower peer ID stays.
 */
export class ReleaseConsent {
  readonly #options: ReleaseOptions
  /** By `keptName`. A copy that is `staying` has been promised to a peer since this node began to ask. */
  readonly #states = new Map<string, 'asking' | 'staying' | 'leaving'>()

  constructor(options: ReleaseOptions) {
    this.#options = options
  }

  /** Returns the copies that no other keeper confirms. The others count as leaving until `end`. Never rejects. */
  async ask(copies: readonly KeptCopy[]): Promise<KeptCopy[]> {
    const cluster = this.#options.cluster()
    const skipped = new Set([cluster?.self.peerId])
    await forEachBounded(copies, concurrency, async (copy) => {
      const name = keptName(copy)
      if (!this.#states.has(name)) this.#states.set(name, 'asking')
      const isAsking = () => this.#states.get(name) === 'asking'
      for (const { node } of cluster?.marked(copyMark(copy)) ?? []) {
        if (!isAsking() || skipped.has(node.peerId)) continue
        const response = await this.#options.confirm(node, copy).catch(() => void skipped.add(node.peerId))
        if (response === 'accepted' && isAsking()) this.#states.set(name, 'leaving')
      }
    })
    return copies.filter((copy) => this.#states.get(keptName(copy)) !== 'leaving')
  }

  /** Whether this node's copy stays, so that the peer may release its own. */
  promise(name: string, peerId: PeerId, ownId: PeerId): boolean {
    const state = this.#states.get(name)
    if (state === 'leaving' || (state === 'asking' && peerId < ownId)) return false
    if (state === 'asking') this.#states.set(name, 'staying')
    return true
  }

  end(): void {
    this.#states.clear()
  }
}
