import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { PeerConnector } from '../../../lib/base/core/cluster.ts'
import type { FlightView, WhereCode } from '../../../lib/base/core/ops-view.ts'
import { drainView } from '../../../lib/node/status/drain-view.ts'
import { imageViews, peerViews, type ViewSources, whereView } from '../../../lib/node/status/node-view.ts'
import { assertMentions } from '../../support/errors.ts'
import { fakeCatalog, fakeDigest, fakeMember, fakeMembership } from '../../support/fake-cluster.ts'

const self = fakeMember('self', { self: true })
const other = fakeMember('node-a', { zone: 'rack-1' })
const gone = fakeMember('node-b', { state: 'dead' })
const here = fakeDigest('here')
const there = fakeDigest('there')

const sources: ViewSources = {
  membership: fakeMembership([self, other, gone]),
  catalog: fakeCatalog({
    registries: ['docker.io'],
    tags: {
      'docker.io/library/one:1': { state: 'agreed', digest: there, holders: 1 },
      'docker.io/library/two:2': { state: 'disputed', sides: [{ digest: here, holders: 2 }] },
    },
    holders: { [`docker.io ${here}`]: [self], [`docker.io ${there}`]: [other] },
  }),
  connector: { connections: () => [{ peerId: other.record.peerId }] } as unknown as PeerConnector,
}

describe('views of a node', () => {
  it('show every member with its state, including dead ones', () => {
    const peers = peerViews(sources)
    assert.deepEqual(
      peers.map((peer) => [peer.name, peer.state, peer.self, peer.connected]),
      [
        ['node-a', 'alive', false, true],
        ['node-b', 'dead', false, false],
        ['self', 'alive', true, true],
      ],
    )
    assert.equal(peers[0]?.zone, 'rack-1')
  })

  it('show the role of each member in known flights', () => {
    const known = { registry: 'docker.io', digest: here, state: 'open', sizeBytes: 100 } as const
    const views: readonly FlightView[] = [
      {
        ...known,
        role: 'follow',
        steward: 'node-a',
        leader: null,
        parent: 'node-a',
        reachedBytes: 10,
        savedBytes: 10,
        participants: 1,
        tree: [],
      },
      {
        ...known,
        role: 'steward',
        steward: 'self',
        leader: 'node-a',
        parent: null,
        reachedBytes: 20,
        savedBytes: 8,
        participants: 2,
        tree: [
          { node: 'node-a', parent: null, leads: true, reachedBytes: 20 },
          { node: 'self', parent: 'node-a', leads: false, reachedBytes: 8 },
        ],
      },
    ]
    const peers = peerViews({ ...sources, flights: { views: () => [...views] } })
    const flying = { registry: 'docker.io', digest: here, sizeBytes: 100 }
    assert.deepEqual(
      peers.map(({ name, flights }) => [name, flights]),
      [
        ['node-a', [{ ...flying, role: 'lead', parent: null, reachedBytes: 20 }]],
        ['node-b', undefined],
        ['self', [{ ...flying, role: 'follow', parent: 'node-a', reachedBytes: 10 }]],
      ],
    )
  })

  const verdicts: readonly [string, WhereCode, RegExp][] = [
    ['docker.io/library/one:1', 'peers', /node-a/],
    [there, 'peers', /node-a/],
    [here, 'here', /here(?!.*node-a)/],
    [fakeDigest('nowhere'), 'nobody', new RegExp(fakeDigest('nowhere'))],
    ['docker.io/library/two:2', 'disputed', /disagree/],
    ['docker.io/library/three:3', 'nobody', /docker\.io\/library\/three:3/],
    ['quay.io/a/b:1', 'not-mirrored', /quay\.io/],
    [`docker.io/library/one@${here}`, 'here', /held here/],
  ]
  for (const [query, code, expected] of verdicts) {
    it(`report the source of ${query.slice(0, 40)}`, () => {
      const view = whereView(query, sources)
      assert.match(view.verdict, expected)
      assert.equal(view.code, code)
    })
  }

  it('report an upstream pull for a wildcard-mirrored registry without known images', () => {
    const mirrors = { names: [], wildcard: true }
    const { code, verdict } = whereView('quay.io/a/b:1', { ...sources, mirrors })
    assert.deepEqual(
      [code, verdict],
      ['nobody', 'no live node has an image of quay.io: containerd falls back to the registry'],
    )
  })

  it('report unknown-yet until a peer has shared its inventory', () => {
    const catalog = fakeCatalog({ registries: ['docker.io'], compared: false })
    const codeOf = (members: ViewSources['membership'], expectsOthers: boolean) =>
      whereView('docker.io/library/one:1', { ...sources, catalog, membership: members, expectsOthers }).code
    assert.equal(codeOf(fakeMembership([self, other]), false), 'unknown-yet')
    assert.equal(codeOf(fakeMembership([self]), true), 'unknown-yet')
    assert.equal(codeOf(fakeMembership([self, gone]), false), 'nobody')
  })

  it('reject a query that is neither a digest nor a reference', () => {
    assert.throws(() => whereView('sha256:abcdef0123456789abcdef0123456789abcdef', sources), {
      code: 'DIGEST_INVALID',
    })
    assert.throws(() => whereView('UPPER CASE', sources), { code: 'REFERENCE_INVALID' })
  })

  it('report that the node is not sharing', () => {
    assert.match(whereView(here, undefined).verdict, /shares nothing/)
    assert.equal(whereView(here, undefined).code, 'not-sharing')
  })
})

describe('the drain check', () => {
  const twin = fakeMember('twin')
  const catalog = {
    ...fakeCatalog({ registries: ['docker.io'] }),
    allTags: () => [
      {
        registry: 'docker.io',
        repository: 'a',
        tag: '1',
        digest: here,
        holders: [other.record.peerId, self.record.peerId],
      },
      { registry: 'docker.io', repository: 'b', tag: '1', digest: there, holders: [other.record.peerId] },
      {
        registry: 'docker.io',
        repository: 'c',
        tag: '1',
        digest: fakeDigest('c'),
        holders: [self.record.peerId],
      },
    ],
    completeHolders: (_registry: string, digest: string) =>
      digest === here ? [other.record.peerId, self.record.peerId] : undefined,
    soleDigests: (holder: string) =>
      holder === other.record.peerId ? [{ registry: 'docker.io', digest: there }] : [],
  }
  const nodes = {
    ...sources,
    catalog,
    membership: fakeMembership([
      self,
      other,
      twin,
      { ...twin, record: { ...twin.record, peerId: gone.record.peerId } },
    ]),
  }

  it('lists the digests that only this node holds, and the images that need them', () => {
    const view = drainView('node-a', nodes)
    assert.deepEqual([view.onlyThereCount, view.images], [1, ['docker.io/b:1']])
    assert.equal(view.code, 'something-lost')
    assertMentions(view.verdict, '1 digest', '1 image')
    assert.deepEqual(drainView(self.record.peerId, nodes).onlyThereCount, 0)
  })

  it('lists the same images if containerd has discarded unpacked layers', () => {
    const asked = { ...nodes, catalog: { ...catalog, completeHolders: () => [] } }
    assert.deepEqual(drainView('node-a', asked).images, ['docker.io/b:1'])
  })

  for (const [title, tag, namedBy, state, isLost] of [
    ['a tag whose build another node has only by digest', '1', [other], 'agreed', true],
    ['no tag that another node has too', '1', [other, self], 'agreed', false],
    ['no tag that other builds have too, if its build stays', '1', [other], 'disputed', false],
    ['a digest that another node has only in another repository', '', [other], 'agreed', true],
  ] as const)
    it(`lists ${title}`, () => {
      const holders = [other.record.peerId, self.record.peerId]
      const named = {
        ...catalog,
        allTags: () => [{ registry: 'docker.io', repository: 'b', tag, digest: there, holders }],
        tagHolders: () => [{ digest: there, holders: namedBy.map(({ record }) => record.peerId) }],
        soleDigests: () => [],
        findTag: () => ({ state, digest: there, holders: 1, sides: [] }),
      }
      const { code, copyAs } = drainView('node-a', { ...nodes, catalog: named })
      const lost = ['something-lost', [`docker.io/b${tag && `:${tag}`}@${there}`]]
      assert.deepEqual([code, copyAs], isLost ? lost : ['nothing-lost', []])
    })

  it('rejects an unknown or ambiguous name, and fails if the node is not sharing', () => {
    assert.throws(() => drainView('nobody', nodes), { code: 'NOT_FOUND' })
    assert.throws(() => drainView('twin', nodes), { code: 'USAGE', message: /2 members/ })
    assert.throws(() => drainView('node-a', undefined), { code: 'USAGE' })
  })

  it('shows null for images whose complete holders are unknown', () => {
    assert.deepEqual(
      imageViews(nodes).map((image) => image.whole),
      [['node-a', 'self'], null, null],
    )
  })
})
