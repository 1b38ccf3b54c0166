import { setImmediate as settle } from 'node:timers/promises'
import type { BlobAccess } from '../../../../lib/adapters/upstream/availability.ts'
import type { StoreBlob } from '../../../../lib/base/core/content-store.ts'
import {
  hasCandidates,
  progressIntervalMs,
  type TransferReport,
  type UploadLoad,
} from '../../../../lib/base/core/lookup.ts'
import type { Member } from '../../../../lib/base/core/peer.ts'
import { OfferFilter } from '../../../../lib/base/core/reference.ts'
import { Claimant } from '../../../../lib/mirror/flights/planner/claimant.ts'
import type { FlightKey } from '../../../../lib/mirror/flights/planner/flight-key.ts'
import type { FlightMessage } from '../../../../lib/mirror/flights/planner/messages.ts'
import { defaultFlightSettings } from '../../../../lib/mirror/flights/planner/settings.ts'
import {
  fakeCatalog,
  fakeDigest,
  fakeMember,
  fakeMembership,
  recordingLog,
  recordingMetrics,
} from '../../../support/fake-cluster.ts'
import { noFlights, testControl } from '../../../support/registry-control.ts'
import { loneRates, testSelector } from '../../../support/source-selector.ts'

export const megabyte = 1_000_000
export const unlimited = Number.POSITIVE_INFINITY
const registry = 'registry.test'
const repository = 'team/app'
const registryRoundTripMs = 20

export const idOf = (name: string) => fakeMember(name).record.peerId

export interface NodeOptions {
  /** The holders of every blob. A name that starts with `far` is in another zone. */
  readonly holders?: readonly string[]
  readonly roundTripsMs?: Readonly<Record<string, number>>
  /** The registry's rate in bytes per second, and its response to an anonymous request for a blob. */
  readonly registryRate?: number
  readonly access?: BlobAccess['access']
  readonly isReachable?: boolean
  readonly isMetered?: boolean
  /** The repository of the layers in containerd's queue, if they belong to another pull. */
  readonly queuedRepository?: string
  /** The holders have imported the image. */
  readonly isImported?: boolean
  readonly hasEmbeddedMirror?: boolean
  readonly seesDownloads?: boolean
}

export type Status = Pick<
  Extract<FlightMessage, { type: 'status' }>,
  | 'state'
  | 'offset'
  | 'quietMs'
  | 'sourceRate'
  | 'isReplacement'
  | 'activeMs'
  | 'ancestors'
  | 'registryRate'
  | 'leaderRate'
  | 'averageRate'
>

export interface Pull {
  /** Bytes per second of all streams together, or a function of the elapsed time. */
  readonly rate: number | ((elapsedMs: number) => number)
  readonly blob?: string
  /** The size of all streams together. */
  readonly sizeBytes?: number
  /** The sizes of the layers in containerd's queue. By default, three small ones are left. */
  readonly queued?: readonly number[]
  /** The number of concurrent blobs, whose reports are spread over each interval like those of separate workers. */
  readonly streams?: number
  /** The share of the time that is spent waiting for the peer, and not for the client. */
  readonly waitingShare?: number
  /** The load in the response headers, and the load that the peer states on request. */
  readonly load?: UploadLoad
  readonly laterLoad?: UploadLoad
  /** Makes the peer a parent, which responds with this status, or not at all. */
  readonly status?: (elapsedMs: number) => Status | undefined
  /** Runs before each report. */
  readonly meanwhile?: (elapsedMs: number) => unknown
}

/** The control plane of a pulling node on a simulated clock: the real lookups, selector and claimant. */
export function pullingNode(options: NodeOptions = {}) {
  const {
    holders = ['holder'],
    registryRate = 100 * megabyte,
    access = 'serves',
    isReachable = true,
    isMetered = false,
  } = options
  const state = { nowMs: 1_000_000, holders, registryRate, reachChecks: 0, trials: 0, trialBytes: 0 }
  const clock = { monotonicMs: () => state.nowMs, wallMs: () => state.nowMs }
  const memberOf = (name: string): Member => ({
    ...fakeMember(name, { zone: name.startsWith('far') ? 'far' : '' }),
    rttMs: options.roundTripsMs?.[name],
  })
  const membership = fakeMembership([...holders, 'parent'].map(memberOf))
  const catalog = {
    ...fakeCatalog({ registries: [registry] }),
    findHolders: (_registry: string, _digest: string, limit: number) => ({
      holders: state.holders.length,
      peers: state.holders.slice(0, limit).map(idOf),
    }),
  }
  /** Containerd's queue, and its downloads from the registry with the times at which they end. */
  const queue = new Map<string, number>()
  const downloads = new Map<string, { readonly sizeBytes: number; readonly endMs: number }>()

  const rates = Object.assign(loneRates(membership, clock), {
    askHolder: async () => ({ isImported: options.isImported }),
  })
  const selector = testSelector({
    catalog,
    membership,
    clock,
    rates,
    isEmbeddedSource: () => options.hasEmbeddedMirror === true,
    seesDownloads: options.seesDownloads ?? true,
    checkAccess: async () => ({ access, durationMs: registryRoundTripMs }),
    downloads: () => ({
      list: async () =>
        [...queue].map(([blob, sizeBytes]) => ({ digest: fakeDigest(blob), sizeBytes, reachedBytes: 0 })),
      lead: async () => {},
      withdraw: () => {},
      requeue: async () => true,
    }),
    settings: () => ({ stallTimeoutMs: 2000, isMetered }),
    async isReachable() {
      state.reachChecks++
      return isReachable
    },
  })
  const steward = idOf('steward')
  const claimant = new Claimant(defaultFlightSettings, {
    stewardsOf: () => [steward],
    isHeld: () => false,
    isExpected: () => false,
    sources: selector,
  })
  const control = testControl({
    catalog,
    membership,
    clock,
    selector,
    log: recordingLog(),
    metrics: recordingMetrics(),
    mirrors: () => ({ names: [registry], wildcard: false }),
    filter: new OfferFilter(),
    flights: {
      ...noFlights,
      watch: (progress, uploadRate) => claimant.watch(progress, uploadRate, state.nowMs),
    },
  })

  async function wait(delayMs: number): Promise<void> {
    await settle()
    const endMs = state.nowMs + delayMs
    for (const [blob, download] of downloads) {
      if (download.endMs > endMs) continue
      downloads.delete(blob)
      state.nowMs = Math.max(state.nowMs, download.endMs)
      store(blob, download.sizeBytes)
    }
    state.nowMs = endMs
    await settle()
  }

  /** Containerd has committed a blob. */
  function store(blob: string, sizeBytes = 10 * megabyte): void {
    selector.storeChanged({ type: 'blob-put', blob: { digest: fakeDigest(blob), sizeBytes } as StoreBlob })
  }

  function lookup(blob: string, sizeBytes = 10 * megabyte, name = repository) {
    const target = { kind: 'digest', repository: name, digest: fakeDigest(blob) } as const
    return control.lookup({
      registry,
      target,
      from: 'containerd',
      claim: { lost: [], sizeBytes, canRequeue: true },
    })
  }

  /** A freed slot passes through the queue. A layer that is sent to the registry arrives at the registry's rate. */
  async function rotate(): Promise<void> {
    for (const [blob, sizeBytes] of queue) {
      if ((await lookup(blob, sizeBytes, options.queuedRepository)).found) continue
      queue.delete(blob)
      state.trials++
      state.trialBytes += sizeBytes
      downloads.set(blob, {
        sizeBytes,
        endMs: state.nowMs + registryRoundTripMs + (sizeBytes * 1000) / state.registryRate,
      })
    }
  }

  function follow(key: FlightKey, name: string, sizeBytes: number): void {
    const seen = { state: 'open', offset: 0, sizeBytes } as const
    const want = {
      type: 'want',
      request: 1,
      ...key,
      repository,
      seen,
      slots: 4,
      lost: [],
      holders: [],
    } as const
    for (const effect of claimant.step(want, state.nowMs)) {
      if (effect.type !== 'send' || effect.message.type !== 'claim') continue
      const message = {
        type: 'verdict',
        id: effect.message.id,
        verdict: 'follow',
        parent: idOf(name),
        intervalMs: 500,
      } as const
      claimant.step({ type: 'message', from: steward, message }, state.nowMs)
    }
  }

  function answerAsks(status: Status | undefined): void {
    for (const effect of claimant.step({ type: 'wake' }, state.nowMs)) {
      if (effect.type !== 'send' || effect.message.type !== 'ask' || status === undefined) continue
      const message = { ...effect.message, type: 'status', sizeBytes: undefined, ...status } as const
      claimant.step({ type: 'message', from: effect.to, message }, state.nowMs)
    }
  }

  /** Downloads from a peer for at most a minute. `result` is `stayed`, `left` or the name of the next holder. */
  async function pull(name: string, given: Pull): Promise<{ result: string; afterMs: number }> {
    const { rate, blob = 'layer', streams = 1, waitingShare = 1, status } = given
    const { load = { peers: 1, limitBytesPerSecond: unlimited }, laterLoad = load } = given
    const sizeBytes = Math.round((given.sizeBytes ?? 100 * megabyte) / streams)
    const { queued = [1 / 400, 1 / 100, 1 / 30].map((share) => Math.round(share * sizeBytes * streams)) } =
      given
    queue.clear()
    for (const [index, bytes] of queued.entries()) queue.set(`${blob} queued ${index}`, bytes)
    const [peerId, startedMs] = [idOf(name), state.nowMs]
    const requests = Array.from({ length: streams }, (_, index) => ({
      blob: index === 0 ? blob : `${blob} ${index}`,
      offset: 0,
      load: load as UploadLoad | undefined,
    }))
    for (const request of requests) {
      await lookup(request.blob, sizeBytes)
      if (status !== undefined) follow({ registry, digest: fakeDigest(request.blob) }, name, sizeBytes)
      control.transferStarted(peerId)
    }
    await wait(progressIntervalMs - progressIntervalMs / streams)
    let result = 'stayed'
    for (let turn = 0; result === 'stayed' && state.nowMs - startedMs < 60_000; turn++) {
      const request = requests[turn % streams]
      if (request === undefined || request.offset === sizeBytes) break
      await wait(progressIntervalMs / streams)
      const elapsedMs = state.nowMs - startedMs
      await given.meanwhile?.(elapsedMs)
      answerAsks(status?.(elapsedMs))
      const waitedMs = progressIntervalMs * waitingShare
      const sentBytes = ((typeof rate === 'number' ? rate : rate(elapsedMs)) * waitedMs) / 1000 / streams
      const bytes = Math.min(Math.round(sentBytes), sizeBytes - request.offset)
      request.offset += bytes
      const decision = await control.progressed({
        registry,
        repository,
        digest: fakeDigest(request.blob),
        peerId,
        sizeBytes,
        bytes,
        waitedMs,
        offset: request.offset,
        load: request.load,
        isParent: status !== undefined,
        canFallBack: true,
        startOffset: 0,
        hasResponded: false,
      })
      request.load = decision.action === 'ask-load' ? laterLoad : undefined
      if (decision.action === 'requeue') {
        await rotate()
        if (status !== undefined) follow({ registry, digest: fakeDigest(request.blob) }, name, sizeBytes)
      }
      if (decision.action === 'leave' || decision.action === 'release') result = 'left'
      if (decision.action === 'switch') result = decision.to.peer.name
    }
    const afterMs = state.nowMs - startedMs
    const outcome = result === 'stayed' ? 'complete' : 'slow'
    for (const { offset } of requests)
      control.transferred({ peerId, outcome, bytes: offset, durationMs: afterMs })
    return { result, afterMs }
  }

  return {
    state,
    selector,
    rates,
    queue,
    wait,
    lookup,
    pull,
    store,
    /** Containerd's first request of a pull. */
    beginPull: () =>
      control.lookup({
        registry,
        target: { kind: 'tag', repository, tag: '1' },
        from: 'containerd',
        head: true,
      }),
    /** `registry`, or the names of the candidates with reserves in parentheses. */
    async sourceOf(blob: string, sizeBytes?: number): Promise<string> {
      const answer = await lookup(blob, sizeBytes)
      if (!answer.found) return 'registry'
      return (hasCandidates(answer) ? answer.candidates : [])
        .map(({ peer, isReserve }) => (isReserve ? `(${peer.name})` : peer.name))
        .join(' ')
    },
    /** Three concurrent requests end in the same way after `durationMs`. */
    report(
      name: string,
      outcome: TransferReport['outcome'],
      durationMs: number,
      more: Partial<TransferReport> = {},
    ): void {
      state.nowMs += durationMs
      for (let slot = 0; slot < 3; slot++)
        control.transferred({
          peerId: idOf(name),
          outcome,
          durationMs,
          bytes: 0,
          ...more,
        })
    },
    causeOf: (name: string) => selector.penaltyOf(idOf(name))?.cause,
  }
}
