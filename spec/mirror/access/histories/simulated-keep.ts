import type { NodeConfig } from '../../../../lib/base/core/config.ts'
import type { Digest } from '../../../../lib/base/core/digest.ts'
import { diskLimits } from '../../../../lib/base/core/disk-space.ts'
import type { KeptImage } from '../../../../lib/base/core/kept-image.ts'
import { defaultCopyLimit } from '../../../../lib/base/core/kept-image.ts'
import type { BlobName } from '../../../../lib/base/core/lookup.ts'
import type { PeerId } from '../../../../lib/base/core/peer-id.ts'
import type { Clock } from '../../../../lib/base/core/ports.ts'
import { readKeptContent } from '../../../../lib/images/keep/content.ts'
import { buildDescriber, imageTests, keepCluster } from '../../../../lib/images/keep/keep-facts.ts'
import { LocalImages } from '../../../../lib/images/keep/plan/local-images.ts'
import { KeepReconciler } from '../../../../lib/images/keep/reconciler.ts'
import type { PeerNetwork } from '../../../../lib/mirror/wiring/peer-network-parts.ts'
import { quiet } from '../../../cluster/catalog/replica/catalog-node.ts'
import type { SimulatedStore } from './simulated-store.ts'

const diskBytes = 2 ** 30

export interface SimulatedKeepOptions {
  readonly config: NodeConfig
  readonly network: PeerNetwork
  readonly store: SimulatedStore
  /** Reads a blob from the store, or from a peer whose access rules allow that. */
  readonly read: (blob: BlobName) => Promise<Uint8Array | undefined>
  readonly peer: (peerId: PeerId) => KeepReconciler | undefined
  readonly clock: Clock
}

/** The real reconciler of kept copies, on a node's real catalog, tag notes and access rules. */
export function simulatedKeep({
  config,
  network,
  store,
  read,
  peer,
  clock,
}: SimulatedKeepOptions): KeepReconciler {
  const local = new LocalImages()
  const policy = {
    diskLimits: diskLimits(),
    used: config.keepUsed,
    rules: undefined,
    awaitsRules: false,
    maxCopies: defaultCopyLimit,
    ...imageTests(config, [], () => false),
  }
  const readerOf = (image: KeptImage) => (digest: Digest) => read({ ...image, digest })
  const blobsOf = async (image: KeptImage) => (await readKeptContent(image, readerOf(image)))?.blobs
  const reconciler = new KeepReconciler({
    local,
    clock,
    blobsOf,
    log: quiet,
    policy: () => policy,
    cluster: () => keepCluster(network, () => true),
    describe: buildDescriber(local, () => network),
    disk: async () => ({ sizeBytes: diskBytes, freeBytes: store.isFull ? 0 : diskBytes }),
    isDamaged: (image) => !local.contentOf(image).isComplete,
    announce: (marks, name) => network.catalog.setMarks(marks, name),
    announceUse: (marks) => network.catalog.setMarks(marks, 'use'),
    send: async ({ peerId }, request) =>
      peer(peerId)?.receive(request, network.membership.self().record.peerId) ?? 'failed',
    async save(copy, tags) {
      for (const { digest, sizeBytes: size, kind } of (await blobsOf(copy)) ?? []) {
        const data = await readerOf(copy)(digest)
        if (data === undefined) throw new Error(`no peer serves ${digest}`)
        const bytes = async function* () {
          yield data
        }
        const source = kind === 'manifests' ? `${copy.registry}/${copy.repository}` : undefined
        await store.write({ descriptor: { mediaType: '', digest, size }, bytes }, source)
      }
      store.keep(copy, tags())
    },
    async release(copies) {
      for (const copy of copies) store.release(copy)
      store.collectGarbage()
    },
    isPrivate: () => false,
    checkRegistry: async () => 'up',
    sweep: async () => {},
  })
  network.catalog.onChanged((_, repositories) => reconciler.clusterChanged(repositories))
  return reconciler
}
