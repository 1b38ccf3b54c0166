import { rpcProtocols } from '../../base/core/messaging.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import { TaskQueue } from '../../base/system/task-queue.ts'
import type { CatalogContext, MirroredRegistry } from './context.ts'
import { installFetched } from './install-fetched.ts'
import type { CatalogPublisher } from './publisher.ts'
import { verifyCheckpoint } from './replica/checkpoint.ts'
import { hashOrigins } from './replica/comparison.ts'
import { planFetch, takeBatch, wantOf, wantOwnProof } from './replica/plan-fetch.ts'
import { eachInventory, readInventories } from './replica/read-inventories.ts'
import { decodeAnswer, type OriginSummary } from './replica/sync-answer.ts'
import { encodeRequest, type InventoryWant, type SyncRequest } from './replica/sync-request.ts'

const timeoutMs = 10_000
/**
 * Response limits. A comparison may list every origin, and a fetch may contain a maximum-size inventory plus smaller
 * ones.
 */
const maxComparisonBytes = 8 * 2 ** 20
const maxFetchBytes = 24 * 2 ** 20
const maxConcurrent = 2
/** Installing this many pairs blocks the thread for about 10 ms. */
const longInstallPairs = 500

/**
 * The result of a comparison.
 * - `equal`: the peer has nothing newer.
 * - `updated`: newer inventories were installed.
 * - `not-mirrored`: the peer does not mirror the registry.
 * - `unusable`: the peer reported newer inventories, but none could be installed.
 */
export type SyncOutcome = 'equal' | 'updated' | 'not-mirrored' | 'unusable'

/** Compares the replica with peers and fetches newer inventories. */
export class CatalogSynchroniser {
  readonly #context: CatalogContext
  readonly #publisher: CatalogPublisher
  /** Limits concurrency, because each exchange may buffer a large response. */
  readonly #exchanges = new TaskQueue(maxConcurrent)

  constructor(context: CatalogContext, publisher: CatalogPublisher) {
    this.#context = context
    this.#publisher = publisher
  }

  /**
   * Brings the replica of one registry up to date with a peer.
   * @throws StarlingError PEER_UNREACHABLE, FRAME_TOO_LARGE, WIRE_MALFORMED
   */
  compare(mirrored: MirroredRegistry, peer: PeerId, answering: boolean): Promise<SyncOutcome> {
    return this.#exchanges.run(async () => {
      const request = {
        kind: 'compare',
        registry: mirrored.name,
        origins: hashOrigins(mirrored.state),
        answering,
      } as const
      const theirs: OriginSummary[] = []
      for (const frame of await this.#request(peer, request, maxComparisonBytes)) {
        const answer = decodeAnswer(frame)
        if (answer?.kind !== 'comparison') continue
        if (!answer.mirrored) return 'not-mirrored'
        for (const summary of answer.origins) theirs.push(summary)
      }
      if (this.#context.isOver(mirrored)) return 'equal'
      const plan = planFetch(
        mirrored.state,
        theirs,
        (shortId) => this.#context.memberByShortId(shortId) !== undefined,
      )
      if (plan.ownStateIsBehind) await this.#askForOwn(mirrored, peer)
      if (plan.newer.length === 0) return 'equal'
      const queue = [...plan.newer]
      let installed = 0
      while (queue.length > 0 && !this.#context.isOver(mirrored)) {
        installed += await this.#fetch(mirrored, peer, takeBatch(mirrored.state, queue))
      }
      return installed > 0 ? 'updated' : 'unusable'
    })
  }

  async #fetch(mirrored: MirroredRegistry, peer: PeerId, wants: readonly InventoryWant[]): Promise<number> {
    const request = { kind: 'fetch', registry: mirrored.name, wants } as const
    let installed = 0
    const again: InventoryWant[] = []
    for (const sent of eachInventory(await this.#request(peer, request, maxFetchBytes))) {
      await this.#context.timers.turn(sent.content.tags.length >= longInstallPairs)
      if (this.#context.isOver(mirrored)) return installed
      const outcome = installFetched(this.#context, mirrored, sent)
      this.#context.options.metrics.count('starling_catalog_inventories_total', { outcome })
      if (outcome === 'installed') installed += 1
      else if (outcome === 'wrong-set-hash' && sent.content.buckets !== undefined) {
        again.push(wantOf(mirrored.state, sent.shortId, true))
      } else if (outcome !== 'stale') {
        this.#context.warnings.warn(`sent-${outcome}`, 'discarded an unusable inventory from a peer', () => ({
          registry: mirrored.name,
          peer,
          outcome,
        }))
      }
    }
    return again.length === 0 ? installed : installed + (await this.#fetch(mirrored, peer, again))
  }

  /**
   * Checks a peer's claim to hold a newer inventory of this node. The epoch is raised only if this node signed that
   * checkpoint.
   */
  async #askForOwn(mirrored: MirroredRegistry, peer: PeerId): Promise<void> {
    const { peerId } = this.#context.options
    const request = {
      kind: 'fetch',
      registry: mirrored.name,
      wants: [wantOwnProof(mirrored.state)],
    } as const
    for (const { shortId, checkpoint } of readInventories(
      await this.#request(peer, request, maxFetchBytes),
    )) {
      if (shortId !== mirrored.state.origins.self.shortId) continue
      if (verifyCheckpoint(mirrored.name, checkpoint, this.#context.keyOf(peerId))) {
        this.#publisher.raiseEpoch(mirrored, checkpoint)
      }
    }
  }

  #request(peer: PeerId, request: SyncRequest, maxAnswerSizeBytes: number): Promise<Uint8Array[]> {
    return this.#context.options.rpc.request(peer, rpcProtocols.catalog, encodeRequest(request), {
      timeoutMs,
      maxAnswerSizeBytes,
    })
  }
}
