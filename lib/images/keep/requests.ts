import { type KeptImage, keptName, mergeKept } from '../../base/core/kept-image.ts'
import type { KeepRequest } from './messages.ts'
import type { KeepNode } from './plan/cluster.ts'
import { KeeperSearch, type KeepResponse, type PlacementFacts } from './plan/placement.ts'
import type { Turns } from './turns.ts'

/** The first search for an image that was used within this time does not wait for the searches of older ones. */
const recentMs = 600_000

/** The requests for one image. */
export interface ImageRequests {
  search?: KeeperSearch | undefined
  isSending?: boolean
  /** Identifies the last update that all outdated keepers have received. */
  sent?: string
}

export interface KeepRequestsOptions {
  /** The node may be this one. */
  readonly send: (node: KeepNode, request: Omit<KeepRequest, 'isPulling'>) => Promise<KeepResponse>
  readonly turns: Turns
  readonly onFailedUpdate: () => void
}

/** Sends the requests for images in their turns, at most one at a time for each image. */
export class KeepRequests {
  readonly #options: KeepRequestsOptions

  constructor(options: KeepRequestsOptions) {
    this.#options = options
  }

  /** Continues the search for an image's next keeper, and returns the end of its pause, or Infinity. */
  search(
    state: ImageRequests,
    facts: PlacementFacts,
    flags: Pick<KeepRequest, 'isRunning' | 'isLast' | 'isSure'>,
    nowMs: number,
  ): number {
    const { send, turns } = this.#options
    const { image, cluster, wallMs } = facts
    const name = keptName(image)
    if (state.search?.isOutdated(facts)) state.search = undefined
    state.search ??= new KeeperSearch(facts)
    const { search } = state
    if (search.isPaused(nowMs, cluster.nodes(image.registry).length)) return search.pausedUntilMs
    const isNew = search.shortage === undefined && wallMs - image.lastUsedMs < recentMs
    const purpose = flags.isLast ? 'first' : isNew ? 'further' : 'retry'
    if (!turns.request(purpose, name)) return Infinity
    if (!state.isSending) {
      const { wasRefused } = search
      const next = search.next(facts, nowMs)
      if (next === undefined) {
        if (wasRefused) turns.searchRefused()
        return search.pausedUntilMs
      }
      const type = next.mayDisplace ? 'displace' : 'keep'
      const responded = send(next.node, { type, image: mergeKept(image), ...flags })
        .catch(() => 'failed' as const)
        .then((response) => {
          search.responded(next, response)
          if (response === 'accepted' && !flags.isLast) turns.resume()
        })
      void whileSending(state, responded)
    }
    // A running request takes up a turn too.
    turns.use(purpose)
    turns.continue(name)
    return Infinity
  }

  /** A keeper may have no use for an update, so each is sent only once. */
  report(state: ImageRequests, image: KeptImage, keepers: readonly KeepNode[]): void {
    const update = JSON.stringify([
      image.lastUsedMs,
      image.tags,
      image.users,
      keepers.map(({ peerId }) => peerId),
    ])
    const { turns, onFailedUpdate } = this.#options
    if (state.sent === update || !turns.request('update', keptName(image))) return
    turns.use('update')
    if (state.isSending) return void turns.continue(keptName(image))
    const sending = keepers.map((node) => this.#options.send(node, { type: 'update', image }))
    const responded = Promise.allSettled(sending).then((results) => {
      if (results.every((one) => one.status === 'fulfilled' && one.value === 'accepted')) state.sent = update
      else onFailedUpdate()
    })
    void whileSending(state, responded)
  }
}

async function whileSending(state: ImageRequests, responded: Promise<void>): Promise<void> {
  state.isSending = true
  await responded
  state.isSending = false
}
