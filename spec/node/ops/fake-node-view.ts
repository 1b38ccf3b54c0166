import type { ExplainView, TransferView } from '../../../lib/base/core/activity-view.ts'
import { StarlingError } from '../../../lib/base/core/errors.ts'
import type {
  DrainView,
  ImageView,
  NodeView,
  Page,
  PeerView,
  StatusView,
  WhereView,
} from '../../../lib/base/core/ops-view.ts'
import { problem } from '../../../lib/base/core/problems.ts'
import { fakeClusterHealth } from '../../support/fake-health.ts'

export const testDigest = `sha256:${'ab'.repeat(32)}`
export const testPeerId = '12D3KooWtest'

const dispute = problem('TAG_DISPUTED', 'the tag docker.io/library/alpine:3 is disputed')

const status: StatusView = {
  name: 'node-1',
  peerId: testPeerId,
  version: '0.1.0',
  role: 'agent',
  zone: 'rack-7',
  startedAt: '2026-01-01T00:00:00.000Z',
  uptimeMs: 93_784_000,
  sharing: { active: true, reason: 'mirrors 1 registry' },
  registryListen: ['0.0.0.0:6443'],
  p2pListen: ['0.0.0.0:5001'],
  udp: true,
  store: { kind: 'containerd', state: 'connected', version: '2.3.4', problem: undefined, sinceMs: 0 },
  members: { alive: 3, suspect: 0, stalled: 0, dead: 1, left: 0 },
  connections: 2,
  registries: [
    {
      registry: 'docker.io',
      origins: 3,
      localDigests: 7,
      localTags: 2,
      localImages: 2,
      digests: 20,
      tags: 5,
      disputedTags: 1,
    },
  ],
  certificates: [{ name: 'serving', notAfter: '2027-01-01T00:00:00.000Z' }],
  upstreams: [],
  problems: [dispute.message],
  problemDetails: [dispute],
}

const peer: PeerView = {
  name: 'node-1',
  peerId: testPeerId,
  self: true,
  state: 'alive',
  incarnation: 4,
  since: '2026-01-01T00:00:00.000Z',
  addresses: ['192.0.2.1:5001'],
  registryPort: 6443,
  zone: '',
  role: 'agent',
  version: '0.1.0',
  registries: ['docker.io', 'quay.io'],
  registriesCount: 2,
  digests: 7,
  rttMs: null,
  connected: false,
}

const drain: DrainView = {
  name: 'node-2',
  peerId: testPeerId,
  state: 'alive',
  digests: 12,
  onlyThereCount: 1,
  onlyThere: [{ registry: 'docker.io', digest: testDigest }],
  imagesCount: 1,
  images: ['docker.io/library/alpine:3'],
  copyAs: [`docker.io/library/alpine:3@${testDigest}`],
  code: 'something-lost',
  verdict: '1 digest and 1 image would be on no live node any more',
}

const image: ImageView = {
  reference: 'docker.io/library/alpine:3',
  registry: 'docker.io',
  repository: 'library/alpine',
  tag: '3',
  digest: testDigest,
  local: true,
  holders: ['node-1', 'node-2'],
  holdersCount: 2,
  whole: ['node-1', 'node-2'],
}

/** The second peer's name contains an escape sequence that clears the terminal. */
const peers: readonly PeerView[] = [
  peer,
  { ...peer, name: 'node-2\u001b[2J', self: false, state: 'dead', rttMs: 1.25 },
]
const images: readonly ImageView[] = [
  image,
  {
    ...image,
    reference: 'docker.io/library/busybox:1',
    local: false,
    holders: ['node-2'],
    holdersCount: 1,
    whole: null,
  },
]

const traffic = { here: 1000, neighbours: 5000, upstream: 2000, given: 3000 }

const transfer: TransferView = {
  id: 7,
  state: 'missed',
  registry: 'docker.io',
  repository: 'library/alpine',
  target: '3',
  source: 'none',
  from: [],
  client: null,
  bytes: 0,
  sizeBytes: null,
  startedAt: '2026-01-01T00:00:00.000Z',
  durationMs: 1.5,
  reason: 'no live node of the cluster announces docker.io/library/alpine:3',
  reasonCode: 'no-holder',
}

function pageOf<T>(all: readonly T[], offset: number, limit = all.length): Page<T> {
  return { total: all.length, items: all.slice(offset, offset + limit) }
}

/** Creates a `NodeView` with fixed responses and optional overrides. */
export function fakeNodeView(changes: Partial<NodeView> = {}): NodeView {
  return {
    status: () => status,
    peers: () => peers,
    registries: () => status.registries,
    images: () => images,
    listPeers: ({ limit, offset = 0 }) => pageOf(peers, offset, limit),
    listRegistries: ({ limit, offset = 0 }) => pageOf(status.registries, offset, limit),
    listImages: async ({ limit, offset = 0 }) => pageOf(images, offset, limit),
    where: (query): WhereView => {
      if (query.includes('!')) {
        throw new StarlingError('REFERENCE_INVALID', `"${query}" is not an image reference`, {
          hint: 'look again',
        })
      }
      return {
        query,
        digest: testDigest,
        code: 'peers',
        verdict: 'would come from node-2 (1 of 1 holders)',
        holders: [
          {
            registry: 'docker.io',
            name: 'node-2',
            peerId: testPeerId,
            state: 'alive',
            self: false,
            zone: '',
            address: '192.0.2.2:6443',
          },
        ],
        whole: ['node-2'],
        disputed: [],
      }
    },
    drainCheck(node) {
      if (node !== drain.name) throw new StarlingError('NOT_FOUND', `no cluster member is named ${node}`)
      return drain
    },
    request(id) {
      if (id !== 'known') throw new StarlingError('NOT_FOUND', 'no such request')
      const shares = [{ peer: 'node-2', bytes: 9 }]
      return {
        id,
        status: 200,
        source: 'peer',
        reason: 'from node-2',
        reasonCode: 'peer',
        shares,
        bytes: 9,
        durationMs: 3,
      }
    },
    transfers: () => ({ running: [], recent: [transfer] }),
    spread: () => ({ given: [], fetching: [] }),
    history: () => ({
      stepMs: 60_000,
      slots: [{ at: status.startedAt, requests: 3, misses: 1, ...traffic }],
    }),
    pulls: async () => ({ pulls: [], omitted: 0 }),
    cluster: async () => fakeClusterHealth({ 'node-2': [], 'node-3': 'dead' }),
    async activity() {
      const own = { name: 'node-1', peerId: testPeerId, bytesPerSecond: 12.5, ...traffic }
      return { ...traffic, asked: 3, answered: 2, nodes: [own, { ...own, name: 'node-2' }] }
    },
    async explain(query): Promise<ExplainView> {
      const { code, verdict } = this.where(query)
      const step = {
        step: 'order',
        code: 'peer',
        state: 'good',
        text: 'node-2 is asked first, the only one that has it',
      } as const
      const part = { digest: testDigest, kind: 'manifest', sizeBytes: 500, here: false } as const
      const content = [{ ...part, holders: ['node-2'], holdersCount: 1 }]
      return {
        query,
        digest: testDigest,
        code,
        outcome: 'cluster',
        verdict,
        steps: [step],
        content,
        last: [transfer],
      }
    },
    follow: () => () => {},
    ready: () => ({ ready: true, reasons: [] }),
    metrics: async () => 'starling_members{state="alive"} 3\n',
    ...changes,
  }
}
