// Probes upstream registries, without credentials, to learn whether they are reachable and which of their repositories
// are public.

import { forEachBounded } from '../core/bounded.ts'
import { type CatalogService, isMirrored, type MembershipService, type MirrorSet } from '../core/cluster.ts'
import type { NodeConfig } from '../core/config.ts'
import type { StoreChange } from '../core/content-store.ts'
import type { Digest } from '../core/digest.ts'
import { type PeerRpc, rpcProtocols } from '../core/messaging.ts'
import { isReachable } from '../core/peer.ts'
import type { PeerId } from '../core/peer-id.ts'
import type { Rng, Service } from '../core/ports.ts'
import { shuffled } from '../core/shuffled.ts'
import { Poll } from '../system/poll.ts'
import { Evidence } from './evidence.ts'
import { HeldRepositories, stepIntervalMs } from './held-repositories.ts'
import { importedImages } from './imported-images.ts'
import {
  decodeQuery,
  decodeReport,
  type EvidenceQuery,
  type EvidenceReport,
  encodeQuery,
  encodeReport,
} from './messages.ts'
import { OpenRepositories, type OpenRepositoriesOptions } from './open-repositories.ts'
import type { UpstreamReach } from './upstream-reach.ts'

/** One query goes to this many holders and this many other members, at most. */
const maxAsked = 8
const answerBounds = { timeoutMs: 2_000, maxAnswerSizeBytes: 64 } as const
const listedProbeIntervalMs = 60_000

export interface OpennessOptions
  extends Pick<OpenRepositoriesOptions, 'ask' | 'hasResponded' | 'clock' | 'log'> {
  readonly upstream: Pick<UpstreamReach, 'responds'>
  readonly rpc: PeerRpc
  readonly membership: Pick<MembershipService, 'members'>
  readonly catalog: CatalogService
  readonly config: Pick<NodeConfig, 'dataDir' | 'private'>
  readonly mirrors: () => MirrorSet
  readonly rng: Rng
}

export interface Openness
  extends Service,
    Pick<OpenRepositories, 'isOpen' | 'isKnownOpen' | 'isOpenImport' | 'absent' | 'unverified'> {
  storeChanged(change: StoreChange): void
  /** Applies a new `private` setting. */
  setPrivate(setting: NodeConfig['private']): void
  /** Is this a registry in the `private` list that was probed and has never responded? */
  neverResponded(registry: string): boolean
}

/** Connects `OpenRepositories` to the disk, the store and the peers, and probes the registries in the `private` list. */
export function createOpenness(options: OpennessOptions): Openness {
  const evidence = new Evidence(options.config.dataDir, options.log)
  const repositories = new OpenRepositories({
    ...options,
    evidence,
    askPeers: (query) => askPeers(query, options),
  })
  const held = new HeldRepositories({
    ...{ ...options, evidence, repositories },
    isReachable: async (registry) => (await options.upstream.responds(registry)) === true,
    askLeader: (query) => askLeader(query, options),
  })
  const classifier = new Poll(stepIntervalMs, async () => {
    if (setting !== 'auto') return
    await held.step()
    await repositories.recheckUnverified()
  })
  const probed = new Set<string>()
  let setting = options.config.private ?? []
  let timer: NodeJS.Timeout | undefined

  async function refresh(): Promise<void> {
    if (timer === undefined) return
    if (setting === 'auto') return evidence.save()
    await forEachBounded(
      new Set(setting.map((name) => name.replace(/\/.*/, ''))),
      maxAsked,
      async (registry) => {
        const isKnown = evidence.wasReached(registry) || options.catalog.repositories(registry).length > 0
        if (isKnown || !isMirrored(options.mirrors(), registry)) return
        const responds = await options.upstream.responds(registry)
        if (responds === true && timer !== undefined) evidence.addReached(registry)
        if (responds !== undefined) probed.add(registry)
      },
    )
  }

  return {
    isOpen: (...image) => repositories.isOpen(...image),
    isKnownOpen: (...image) => repositories.isKnownOpen(...image),
    isOpenImport: (...content) => repositories.isOpenImport(...content),
    absent: () => repositories.absent(),
    unverified: () => repositories.unverified(),
    neverResponded: (registry) => probed.has(registry) && !evidence.wasReached(registry),
    storeChanged(change) {
      for (const { registry, digest } of importedImages(change)) evidence.addImported(registry, digest)
      held.storeChanged(change)
      if (setting === 'auto') void evidence.save()
    },
    setPrivate(next = []) {
      setting = next
      void refresh()
    },
    async start() {
      await evidence.load()
      options.rpc.handle(rpcProtocols.reached, (_, frame) => [
        encodeReport(repositories.report(decodeQuery(frame))),
      ])
      timer = setInterval(refresh, listedProbeIntervalMs).unref()
      void refresh()
      classifier.start()
    },
    stop() {
      clearInterval(timer)
      timer = undefined
      // A running probe may take seconds, and its result is not worth a slower shutdown.
      held.stop()
      void classifier.stop()
      return setting === 'auto' ? evidence.save() : evidence.settled()
    },
  }
}

/** Holders know how they obtained an image. Other members may have a newer verdict. */
async function askPeers(
  query: EvidenceQuery,
  { rpc, membership, catalog, rng }: OpennessOptions,
): Promise<EvidenceReport[]> {
  const holders =
    query.digest === undefined ? [] : catalog.findHolders(query.registry, query.digest, maxAsked).peers
  const members = membership.members().filter(({ self, state }) => !self && isReachable(state))
  const sample = shuffled(members, rng).slice(0, maxAsked)
  return requestReports(new Set([...holders, ...sample.map(({ record }) => record.peerId)]), query, rpc)
}

/** Queries the holder with the lowest peer ID. Returns undefined if that is this node. */
async function askLeader(
  query: EvidenceQuery & { readonly digest: Digest },
  { rpc, membership, catalog }: OpennessOptions,
): Promise<EvidenceReport[] | undefined> {
  const members = membership.members()
  const own = members.find(({ self }) => self)?.record.peerId ?? ''
  const [lowest] = catalog.findHolders(query.registry, query.digest, members.length).peers.toSorted()
  return lowest === undefined || own < lowest ? undefined : requestReports([lowest], query, rpc)
}

async function requestReports(
  peers: Iterable<PeerId>,
  query: EvidenceQuery,
  rpc: PeerRpc,
): Promise<EvidenceReport[]> {
  const results = await Promise.allSettled(
    Array.from(peers, async (peerId) =>
      (await rpc.request(peerId, rpcProtocols.reached, encodeQuery(query), answerBounds)).map(decodeReport),
    ),
  )
  return results.flatMap((result) => (result.status === 'fulfilled' ? result.value : []))
}
