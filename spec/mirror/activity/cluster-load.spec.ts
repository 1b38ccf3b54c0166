import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  type DatagramTransport,
  maxDatagramBodySizeBytes,
  type PeerRpc,
} from '../../../lib/base/core/messaging.ts'
import type { UnlistedImage } from '../../../lib/base/core/outage-readiness.ts'
import type { Member } from '../../../lib/base/core/peer.ts'
import type { PeerId } from '../../../lib/base/core/peer-id.ts'
import { problemCodes } from '../../../lib/base/core/problems.ts'
import { systemClock } from '../../../lib/base/system/clock.ts'
import { ClusterLoad } from '../../../lib/mirror/activity/cluster-load.ts'
import { decodeLoadMessage, encodeLoadMessage, type NodeLoad } from '../../../lib/mirror/activity/load.ts'
import type { LostName } from '../../../lib/mirror/activity/lost-names.ts'
import { fakeDigest, fakeMember, fakeMembership } from '../../support/fake-cluster.ts'
import { fakeLoad } from '../../support/fake-health.ts'
import { outageLoad } from '../../support/fake-outage.ts'
import { fc } from '../../support/fast-check.ts'

const loadOf = (uploaded: number): NodeLoad => ({
  lastHour: { local: 1, peers: 2, registry: 3, uploaded },
  uploadBytesPerSecond: 4,
})
const self = fakeMember('self', { self: true })

type Way = 'datagram' | 'second-datagram' | 'stream' | 'none'

/** Simulated peers, each with its own address and a transport on which it responds. */
function clusterOf(ways: Readonly<Record<string, Way>>) {
  const asked: string[] = []
  const members: Member[] = Object.keys(ways).map((name, index) => ({
    ...fakeMember(name),
    endpoints: [{ host: `127.0.0.${index + 2}`, port: 5001 }],
  }))
  const answer = (name: string, body: Uint8Array): Uint8Array => {
    asked.push(name)
    const id = decodeLoadMessage(body)?.id ?? 0
    return encodeLoadMessage({ type: 'response', id, load: loadOf(10) })
  }
  const lost = new Set<string>()
  let listener: Parameters<DatagramTransport['onDatagram']>[0] = () => {}
  const datagrams: DatagramTransport = {
    available: () => true,
    onDatagram: (given) => {
      listener = given
    },
    send(to, body) {
      const member = members.find(({ endpoints }) => endpoints[0]?.host === to.host)
      const { name = '', peerId = '' as PeerId } = member?.record ?? {}
      if (ways[name] === 'second-datagram' && !lost.has(name)) lost.add(name)
      else if (ways[name]?.endsWith('datagram'))
        queueMicrotask(() => listener(peerId, answer(name, body), to))
    },
  }
  const rpc: PeerRpc = {
    handle: () => {},
    async request(peerId, _protocol, frame) {
      const name = members.find(({ record }) => record.peerId === peerId)?.record.name ?? ''
      if (ways[name] !== 'stream') throw new Error('it does not speak that protocol')
      return [answer(name, frame)]
    },
  }
  // Time passes with each reading, so that a busy machine cannot cause a timeout.
  let readings = 0
  const clock = { wallMs: () => 0, monotonicMs: () => 10 * readings++ }
  const cluster = new ClusterLoad(clock, () => loadOf(100))
  cluster.use({ membership: fakeMembership([self, ...members]), datagrams, rpc })
  return { asked, cluster, members, view: () => cluster.view({ name: 'self', peerId: self.record.peerId }) }
}

test('sums the load of the nodes that respond over either transport', async () => {
  const { view } = clusterOf({ a: 'datagram', b: 'stream', old: 'none' })
  const { asked, answered, given, nodes } = await view()
  assert.deepEqual([asked, answered, given], [4, 3, 120])
  assert.deepEqual(
    nodes.map(({ name }) => name),
    ['a', 'b', 'self'],
  )
})

test('concurrent viewers share one query of at most 500 nodes', async () => {
  const names = Array.from({ length: 700 }, (_, index) => `node-${index}`)
  const { asked, view } = clusterOf(Object.fromEntries(names.map((name) => [name, 'datagram'])))
  const views = await Promise.all([view(), view(), view()])
  assert.deepEqual([views[0]?.asked, views[2]?.answered], [500, 500])
  assert.equal(asked.length, 499)
  await view()
  assert.equal(asked.length, 499)
})

test('a health survey reaches 1,000 nodes once, despite lost datagrams and blocked UDP', async () => {
  const wayOf = (index: number): Way =>
    index < 100 ? 'stream' : index < 500 ? 'second-datagram' : 'datagram'
  const ways = Array.from({ length: 1000 }, (_, index) => [`node-${index}`, wayOf(index)])
  const { asked, cluster } = clusterOf(Object.fromEntries(ways))
  const [{ responses }] = await Promise.all([cluster.health(), cluster.health()])
  assert.deepEqual([responses.size, asked.length], [1000, 1000])
})

test('a cached health survey shows a peer that has failed since', async (t) => {
  const { cluster, members } = clusterOf({ a: 'datagram', b: 'datagram' })
  await cluster.health()
  t.mock.method(cluster, 'peers', () => [{ ...members[0], state: 'dead' }])
  assert.deepEqual(
    (await cluster.health()).peers.map(({ state }) => state),
    ['dead', 'alive'],
  )
})

test('any health report fits into a datagram, and keeps its codes and totals', async () => {
  const peer = { name: 'n'.repeat(253), peerId: self.record.peerId, version: '1.0.0', zone: '' }
  const text = fc.string({ unit: 'binary', maxLength: 1500, size: 'max' })
  const property = fc.property(
    fc.shuffledSubarray([...problemCodes]),
    text,
    fc.nat(20),
    (codes, message, down) => {
      const load = fakeLoad(codes, message, Array(down).fill(peer))
      const body = encodeLoadMessage({ type: 'response', id: 1, load })
      assert.ok(body.length <= maxDatagramBodySizeBytes)
      const problems = load.health?.problems.slice(0, 20).map(({ message, ...rest }) => rest)
      assert.partialDeepStrictEqual(decodeLoadMessage(body), {
        load: { health: { problems, totals: load.health?.totals } },
      })
    },
  )
  await fc.assert(property, { seed: 1 })
})

test('a corrupt response is decoded or rejected as malformed', async () => {
  const { health, ...rest } = outageLoad([0, 1])
  const load = { ...rest, health: { ...health!, downPeers: [self.record] } }
  const body = encodeLoadMessage({ type: 'response', id: 1, load }, Infinity)
  const property = fc.property(fc.nat(body.length - 1), fc.nat(255), (at, byte) => {
    try {
      decodeLoadMessage(body.with(at, byte))
    } catch (error) {
      assert.partialDeepStrictEqual({ ...(error as object) }, { code: 'WIRE_MALFORMED' })
    }
  })
  await fc.assert(property, { seed: 1, numRuns: 2000 })
})

test('ignores messages of an unknown version or type', () => {
  assert.throws(() => decodeLoadMessage(Uint8Array.of(1, 8, 1)), { code: 'WIRE_MALFORMED' })
  assert.equal(decodeLoadMessage(Uint8Array.of(0xf2, 8, 9)), undefined)
})

/** Connects this node to peers that run the real protocol, and counts the streams. */
function connect(
  peers: readonly {
    load?: NodeLoad
    unlisted?: readonly UnlistedImage[] | undefined
    lost?: readonly LostName[]
  }[],
) {
  const members = peers.map((_, index) => ({
    ...fakeMember(`node-${index}`),
    endpoints: [{ host: '127.0.0.2', port: index }],
  }))
  const listeners = new Map<PeerId, Parameters<DatagramTransport['onDatagram']>[0]>()
  const handlers = new Map<PeerId, Parameters<PeerRpc['handle']>[1]>()
  let streams = 0
  function nodeOf(
    { record: { peerId } }: Member,
    { load = loadOf(0), unlisted, lost }: (typeof peers)[number],
  ) {
    const others = { rollCall() {}, checkPort: async () => {}, pulls: async () => [] }
    const node = new ClusterLoad(systemClock, () => load, {
      ...others,
      ...(unlisted && { unlisted: () => unlisted }),
      ...(lost && { lost: async () => lost }),
    })
    node.use({
      membership: fakeMembership([self, ...members]),
      datagrams: {
        available: () => true,
        onDatagram: (listener) => void listeners.set(peerId, listener),
        send: (to, body, recipient) => listeners.get(recipient as PeerId)?.(peerId, body, to),
      },
      rpc: {
        handle: (_, handler) => void handlers.set(peerId, handler),
        request(to, _, frame) {
          streams += 1
          return Array.fromAsync(handlers.get(to)?.(peerId, frame) ?? [])
        },
      },
    })
    return node
  }
  for (const [index, member] of members.entries()) nodeOf(member, peers[index] ?? {})
  return { viewer: nodeOf(self, { unlisted: [] }), members, handlers, streams: () => streams }
}

test('collects each distinct list of unlisted images over one stream, and counts the nodes without one', async () => {
  const local = { reference: 'localhost:30500/app:1', reason: 'loopback' } as const
  const gone = { reference: 'r.test/app:1', reason: 'no-holder' } as const
  const lists = [[local], [local], [gone, local], [], undefined]
  const { viewer, streams } = connect(lists.map((unlisted) => ({ unlisted })))
  const { images, unreportedNodes } = await viewer.unlisted()
  assert.deepEqual([images, unreportedNodes, streams()], [[local, gone, local], 1, 2])
})

test('collects the lost images over one stream, from peers of which some know none', async () => {
  const lost = [
    { registry: 'r.test', repository: 'app', tag: '', digest: fakeDigest('app'), lastHolders: ['a', 'b'] },
  ]
  const { viewer, streams } = connect([{}, { lost: [] }, { lost }, { lost }])
  assert.deepEqual([await viewer.lost(), streams()], [lost, 1])
})

test('fetches a health report over a stream only if it exceeds a datagram, and from at most 64 peers', async () => {
  const [small, large] = [fakeLoad(['DISK_LOW']), outageLoad([0, 1, 2, 3, 4, 5, 6])]
  const { viewer, members, streams } = connect([small, large].map((load) => ({ load })))
  const { responses } = await viewer.health()
  assert.deepEqual(
    [...members.map(({ record }) => responses.get(record.peerId)?.health?.problems), streams()],
    [small.health?.problems, large.health?.problems, 1],
  )
  const many = connect(Array(70).fill({ load: large }))
  const reports = [...(await many.viewer.health()).responses.values()]
  assert.deepEqual([many.streams(), reports.filter(({ health }) => health?.problemCodes).length], [64, 6])
})

test('a stream carries no more than a datagram to a version that requests no details', async () => {
  const { handlers, members } = connect([{ load: outageLoad([0, 1, 2]) }])
  const query = encodeLoadMessage({ type: 'query', id: 1, withHealth: true })
  const [body] = await Array.fromAsync(
    handlers.get(members[0]!.record.peerId)?.(self.record.peerId, query) ?? [],
  )
  assert.ok(body !== undefined && body.length <= maxDatagramBodySizeBytes)
})
