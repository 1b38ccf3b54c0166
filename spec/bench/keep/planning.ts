import { setImmediate as turn } from 'node:timers/promises'
import { digestToBytes } from '../../../lib/base/core/digest.ts'
import {
  defaultCopyLimit,
  type KeptCopy,
  keptName,
  keptNamespace,
  tagNameOf,
} from '../../../lib/base/core/kept-image.ts'
import { keptStoreImage } from '../../../lib/base/core/store-view.ts'
import { systemClock } from '../../../lib/base/system/clock.ts'
import type { CatalogContext } from '../../../lib/cluster/catalog/context.ts'
import { tagKey } from '../../../lib/cluster/catalog/replica/elements.ts'
import { grantTags } from '../../../lib/cluster/catalog/replica/listed-names.ts'
import { markGrant } from '../../../lib/cluster/catalog/replica/marks.ts'
import { OwnGrants } from '../../../lib/cluster/catalog/replica/own-grants.ts'
import { createReplicaState } from '../../../lib/cluster/catalog/replica/replica-state.ts'
import { createCatalogView } from '../../../lib/cluster/catalog/view.ts'
import { keepCluster } from '../../../lib/images/keep/keep-facts.ts'
import { marksOf } from '../../../lib/images/keep/plan/cluster.ts'
import { LocalImages } from '../../../lib/images/keep/plan/local-images.ts'
import { KeepReconciler } from '../../../lib/images/keep/reconciler.ts'
import { quiet } from '../../cluster/catalog/replica/catalog-node.ts'
import { dayMs, policyOf } from '../../images/keep/histories/simulated-cluster.ts'
import { threadCpuMs } from '../../support/cpu-time.ts'
import { fakeDigest, fakeMember, fakeMembership } from '../../support/fake-cluster.ts'
import type { Table } from '../benchmark.ts'
import { round } from '../support/statistics.ts'

const [nodeCount, imageCount] = [1000, 10_000]
const maxBlockMs = 100
const [registry, namespace] = ['r.test', 'k8s.io']

function imageOf(index: number) {
  const blob = (seed: string) => ({
    digest: fakeDigest(seed),
    sizeBytes: 1e6,
    sources: [],
    children: undefined,
  })
  const layers = Array.from({ length: 10 }, (_, at) => blob(`${at} ${at < 5 ? index : index % 20}`))
  const manifest = { ...blob(`${index}`), children: layers.map(({ digest }) => digest) }
  const atMs = Date.now()
  const copy: KeptCopy = {
    registry,
    repository: `team/app-${index % 500}`,
    digest: manifest.digest,
    path: [],
    tags: [{ tag: `${index}`, atMs }],
    sinceMs: atMs + dayMs,
    lastUsedMs: atMs,
    untilMs: atMs + 35.5 * dayMs,
    isImport: false,
    reason: 'use',
  }
  return { copy, name: tagNameOf(copy, `${index}`), blobs: [manifest, ...layers] }
}

/** Every image has one keeper, which for the first `ownCount` is the measured node. */
function clusterOf(images: readonly ReturnType<typeof imageOf>[], ownCount: number) {
  const members = Array.from({ length: nodeCount }, (_, index) => {
    const member = fakeMember(`node-${index}`, { self: index === 0 })
    return member
  })
  const membership = fakeMembership(members)
  const state = createReplicaState(registry, membership.self().record.peerId, 1)
  const { origins, digests, tags } = state
  for (const { record } of members) origins.setLive(origins.add(record.peerId) ?? origins.self, true)
  for (const [index, { copy, blobs }] of images.entries()) {
    const origin = index < ownCount ? origins.self.index : 1 + (index % (nodeCount - 1))
    for (const { digest } of blobs)
      digests.postings.add(digests.table.intern(digestToBytes(digest), 0), origin)
    const marks = marksOf(copy).map((mark) => ({ ...markGrant(mark), tag: grantTags.presumed }))
    for (const pair of [{ ...copy, tag: `${index}` }, ...marks])
      tags.postings.add(tags.internPair(pair, tagKey(pair)), origin)
  }
  const catalog = createCatalogView({
    registries: new Map([[registry, { state }]]),
  } as unknown as CatalogContext)
  return () =>
    keepCluster({ catalog, membership, tags: { notes: { formerTags: () => [] } } as never }, () => false)
}

async function measure(ownCount: number) {
  const all = Array.from({ length: imageCount }, (_, index) => imageOf(index))
  const [own, added] = [all.slice(0, ownCount), imageOf(imageCount)]
  const [local, marks, policy] = [new LocalImages(), new OwnGrants(), policyOf('keepUsed: {enabled: true}')]
  const reconciler = new KeepReconciler({
    local,
    clock: systemClock,
    log: quiet,
    policy: () => policy,
    cluster: clusterOf(all, ownCount),
    disk: async () => turn({ sizeBytes: 1e12, freeBytes: 0.17e12 }),
    describe: async (build) => ({ ...build, path: [] }),
    isDamaged: (image) => !local.contentOf(image).isComplete,
    announce: (next, name) => void marks.replace(next.map(markGrant), name),
    send: async () => 'full',
    blobsOf: async () => turn(added.blobs),
    save: async () => {},
    release: async () => {},
    isPrivate: () => false,
    checkRegistry: async () => 'up',
    sweep: async () => {},
  })
  const images = own.flatMap(({ copy, name }) => [
    { namespace, name, target: copy.digest, pulled: true } as const,
    ...[keptName(copy), name].map((one) => keptStoreImage(keptNamespace, one, copy)),
  ])
  const started = own.map(({ copy, name }) => ({ ...copy, namespace, image: name }))
  let isDone = false
  const working = (async () => {
    await turn()
    reconciler.storeChanged({ type: 'snapshot', images, blobs: own.flatMap(({ blobs }) => blobs) })
    for (let plan = 0; plan < 5; plan++) {
      await turn()
      reconciler.used({ current: [], started, collected: { namespace, pinned: [] } })
      await turn()
      await reconciler.step()
      await reconciler.receive({ type: 'displace', image: added.copy })
    }
  })().finally(() => {
    isDone = true
  })
  let longestMs = 0
  while (!isDone) {
    const beforeMs = threadCpuMs()
    await turn()
    longestMs = Math.max(longestMs, threadCpuMs() - beforeMs)
  }
  await working
  return [ownCount, reconciler.state()?.short.length ?? 0, round(longestMs)] as const
}

export async function planning(): Promise<Table> {
  const rows = []
  for (const ownCount of [100, 500, defaultCopyLimit]) rows.push(await measure(ownCount))
  return {
    part: 'planning',
    columns: ["the node's copies", 'short of a copy', 'longest block (CPU ms)'],
    rows,
    notes: [
      `${imageCount} images on ${nodeCount} nodes. A node plans only its own images, and every peer refuses them.`,
    ],
    misses: rows.flatMap(([count, , ms]) =>
      ms > maxBlockMs ? `${count} copies block the main thread for ${ms} ms` : [],
    ),
  }
}
