import { hash } from 'node:crypto'
import { join } from 'node:path'
import { createOpsClient } from '../../lib/adapters/ops-client/client.ts'
import type { CatalogService } from '../../lib/base/core/cluster.ts'
import { digestFromBytes } from '../../lib/base/core/digest.ts'
import type { Member } from '../../lib/base/core/peer.ts'
import { systemClock } from '../../lib/base/system/clock.ts'
import type { CatalogContext } from '../../lib/cluster/catalog/context.ts'
import { tagKey } from '../../lib/cluster/catalog/replica/elements.ts'
import { createReplicaState } from '../../lib/cluster/catalog/replica/replica-state.ts'
import { createCatalogView } from '../../lib/cluster/catalog/view.ts'
import { createOpsServer } from '../../lib/node/ops/server.ts'
import { listViews } from '../../lib/node/status/list-views.ts'
import type { ViewSources } from '../../lib/node/status/node-view.ts'
import { fakeNodeView } from '../node/ops/fake-node-view.ts'
import { recordingLog } from '../node/ops/recording-log.ts'
import { seededRng } from '../sim/random.ts'
import { fakeCatalog, fakeMember, fakeMembership } from '../support/fake-cluster.ts'
import { tempFolder } from '../support/temp-folder.ts'
import type { Benchmark } from './benchmark.ts'

const registry = 'registry.example.com'
const imagesPerNode = 100

/** Builds a catalog in which each member holds a subset of the images. All members hold the first image. */
export function catalogOf(members: readonly Member[], images: number): CatalogService {
  const rng = seededRng(7)
  const [self] = members
  const state = createReplicaState(registry, self!.record.peerId, 1)
  const { tags, digests } = state
  const pairs = Array.from({ length: images }, (_, index) => {
    const key = hash('sha256', `image ${index}`, 'buffer')
    const pair = {
      repository: `team-${index % 100}/app-${index % 5000}`,
      tag: `v1.${Math.floor(index / 5000)}`,
      digest: digestFromBytes(key),
    }
    return { key, tag: tagKey(pair), pair }
  })
  for (const member of members) {
    const entry = state.origins.add(member.record.peerId) ?? state.origins.get(member.record.peerId)!
    state.origins.setLive(entry, true)
    const chosen = new Set([0])
    while (chosen.size < imagesPerNode) chosen.add(Math.floor(rng.next() ** 2 * images))
    for (const index of chosen) {
      const { key, tag, pair } = pairs[index]!
      digests.postings.add(digests.table.intern(key, 0), entry.index)
      tags.postings.add(tags.internPair(pair, tag), entry.index)
    }
  }
  const local = {
    listings: () => [],
    imageCount: () => 0,
    hasDigest: () => false,
    blob: () => undefined,
  }
  const context = {
    registries: new Map([[registry, { name: registry, state, version: 1 }]]),
    local,
    options: { clock: systemClock, rng },
  } as unknown as CatalogContext
  return { ...fakeCatalog({ registries: [registry] }), ...createCatalogView(context) }
}

/** The cost of list requests in a large cluster. They delay both the operator and the node's heartbeats. */
export const lists: Benchmark = {
  name: 'lists',
  title: 'Ops API: lists of a large cluster, 100 entries each',
  async run(log, { quick }) {
    const [nodes, images] = quick ? [500, 5000] : [10_000, 100_000]
    const members = Array.from({ length: nodes }, (_, index) =>
      fakeMember(`node-${index}`, { self: index === 0 }),
    )
    const catalog = catalogOf(members, images)
    log(`${nodes} nodes and ${images} images`)
    const connector = { connections: () => [] } as unknown as ViewSources['connector']
    const sources: ViewSources = { membership: fakeMembership(members), catalog, connector }
    await using folder = await tempFolder('lists')
    const socket = join(folder.path, 'ops.sock')
    const view = fakeNodeView(listViews(() => sources, systemClock))
    const server = createOpsServer({ view, socket, log: recordingLog() })
    await server.start()
    const client = createOpsClient(socket)
    const questions = {
      'peers, first page': () => client.listPeers({ limit: 100 }),
      'peers, search by name': () => client.listPeers({ limit: 100, search: 'node-77' }),
      'images, first page': () => client.listImages({ limit: 100 }),
      'images, late page': () => client.listImages({ limit: 100, offset: images - 200 }),
      'images, search by name': () => client.listImages({ limit: 100, search: 'team-77/' }),
      registries: () => client.listRegistries({ limit: 100 }),
    }
    const rows: (string | number)[][] = []
    try {
      for (const [what, ask] of Object.entries(questions)) {
        const times: number[] = []
        let sizeBytes = 0
        for (let round = 0; round < 5; round++) {
          const before = process.threadCpuUsage()
          const { items } = await ask()
          const { user, system } = process.threadCpuUsage(before)
          times.push((user + system) / 1000)
          sizeBytes = Buffer.byteLength(JSON.stringify(items))
        }
        const [first = 0, ...others] = times
        const median = others.sort((a, b) => a - b)[2] ?? 0
        rows.push([what, Math.round(first), Math.round(median), Math.round(sizeBytes / 1024)])
        log(what)
      }
    } finally {
      await server.stop()
    }
    const notes = [
      `${nodes} members, ${images} images, ${imagesPerNode} images per node. Times are the CPU time of server and client, which share one thread and use the Unix socket.`,
    ]
    return { columns: ['request', 'first ms', 'median ms', 'response KiB'], rows, notes }
  },
}
