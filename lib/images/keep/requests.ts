import { type KeptImage, mergeKept } from '../../base/core/kept-image.ts'
import type { KeepRequest } from './messages.ts'
import type { KeepNode } from './plan/cluster.ts'
import { KeeperSearch, type KeepResponse, type PlacementFacts } from './plan/placement.ts'

/** The limit applies to each purpose, so that waiting downloads delay neither a first copy nor an update. */
const maxRequestsPerPlan = 32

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
  /** A request has to wait for the next plan, or has failed. */
  readonly replan: (when: 'next' | 'later') => void
}

/** Sends the requests of one plan, at most one at a time for each image. */
export class KeepRequests {
  readonly #options: KeepRequestsOptions
  readonly #counts = { first: 0, further: 0, update: 0 }

  constructor(options: KeepRequestsOptions) {
    this.#options = options
  }

  /** Continues the search for an image's next keeper, and returns the time of its next step. */
  search(
    state: ImageRequests,
    facts: PlacementFacts,
    flags: Pick<KeepRequest, 'isRunning' | 'isLast' | 'isSure'>,
    nowMs: number,
  ): number {
    const { image, cluster } = facts
    if (state.search?.isOutdated(facts)) state.search = undefined
    state.search ??= new KeeperSearch(facts)
    const { search } = state
    const isDue = !search.isPaused(nowMs, cluster.nodes(image.registry).length)
    const next =
      isDue && this.#maySend(state, flags.isLast ? 'first' : 'further') && search.next(facts, nowMs)
    if (next) {
      const request = {
        type: next.mayDisplace ? 'displace' : 'keep',
        image: mergeKept(image),
        ...flags,
      } as const
      const response = this.#options.send(next.node, request).catch(() => 'failed' as const)
      void whileSending(
        state,
        response.then((one) => search.responded(next, one)),
      )
    }
    return search.pausedUntilMs
  }

  /** A keeper may have no use for an update, so each is sent only once. */
  report(state: ImageRequests, image: KeptImage, keepers: readonly KeepNode[]): void {
    const update = JSON.stringify([
      image.lastUsedMs,
      image.tags,
      image.users,
      keepers.map(({ peerId }) => peerId),
    ])
    if (state.sent === update || !this.#maySend(state, 'update')) return
    const sending = keepers.map((node) => this.#options.send(node, { type: 'update', image }))
    const responded = Promise.allSettled(sending).then((results) => {
      if (results.every((one) => one.status === 'fulfilled' && one.value === 'accepted')) state.sent = update
      else this.#options.replan('later')
    })
    void whileSending(state, responded)
  }

  /** A running request takes up one of the plan's requests too. */
  #maySend({ isSending }: ImageRequests, purpose: 'first' | 'further' | 'update'): boolean {
    const maySend = this.#counts[purpose]++ < maxRequestsPerPlan && !isSending
    if (!maySend) this.#options.replan('next')
    return maySend
  }
}

async function whileSending(state: ImageRequests, responded: Promise<void>): Promise<void> {
  state.isSending = true
  await responded
  state.isSending = false
}
