import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { isDeepStrictEqual } from 'node:util'
import { accessSettings } from '../../../lib/base/config/tag-policy.ts'
import type { CatalogMark, CatalogService } from '../../../lib/base/core/cluster.ts'
import type { Digest } from '../../../lib/base/core/digest.ts'
import { unknownHosts } from '../../../lib/base/core/hosts-snapshot.ts'
import type { BlobName } from '../../../lib/base/core/lookup.ts'
import type { Member } from '../../../lib/base/core/peer.ts'
import {
  buildDescriber,
  imageTests,
  keepCluster,
  ruleServers,
  userRecords,
} from '../../../lib/images/keep/keep-facts.ts'
import { buildMark, marksOf } from '../../../lib/images/keep/plan/cluster.ts'
import { LocalImages } from '../../../lib/images/keep/plan/local-images.ts'
import { rulesMark } from '../../../lib/images/keep/server-rules.ts'
import type { PeerNetwork } from '../../../lib/mirror/wiring/peer-network-parts.ts'
import { fakeDigest, fakeMember, fakeMembership } from '../../support/fake-cluster.ts'
import { configWith, keptCopy } from '../../support/fixtures.ts'
import { buildImage, buildIndex, hostPlatform } from '../../support/oci-image.ts'
import { expectedBytes } from '../../support/store-testing.ts'

const hourMs = 3_600_000
const app = keptCopy()
const { registry, repository } = app
const otherDigest = fakeDigest('other')

/** A network with only the members that a test reaches. */
const networkWith = (parts: { [Part in keyof PeerNetwork]?: object }) => parts as PeerNetwork

/** @param marks by the name of the node that announces them */
function announcing(marks: Record<string, readonly CatalogMark[]>): CatalogService['markValues'] {
  return (registry, repository) => (text) =>
    Object.entries(marks).flatMap(([name, own]) =>
      own.flatMap(({ value = 0, ...mark }) =>
        isDeepStrictEqual(mark, { registry, repository, text })
          ? { peerId: fakeMember(name).record.peerId, value }
          : [],
      ),
    )
}

describe('the record that a namespace has run a build', () => {
  const settings = {
    private: 'credentials',
    keepUsed: { enabled: true, period: '32h' },
    public: { duringOutage: 'namespaces' },
  }
  const users = [
    { id: 'recent', lastUsedMs: 10 * hourMs },
    { id: 'early', lastUsedMs: hourMs },
  ]
  const markValues = announcing({
    keeper: marksOf({ ...app, users, lastUsedMs: 100 * hourMs }),
    outdated: marksOf({ ...app, users: [{ id: 'recent', lastUsedMs: 1 }] }),
  })
  const recordsWith = (changes = {}, lastUseHereMs?: () => number) =>
    userRecords(
      { markValues },
      () => accessSettings(configWith({ ...settings, ...changes }), () => unknownHosts),
      lastUseHereMs,
    )

  it("of this node's own pods lasts while the build is in use, and is void like any other", () => {
    const hasRun = recordsWith({}, () => hourMs)
    assert.deepEqual(
      [
        hasRun(app, 'own', hourMs),
        hasRun(app, 'own', hourMs + 1),
        hasRun({ ...app, digest: otherDigest }, 'own'),
      ],
      [true, false, false],
    )
    assert.equal(hasRun(app, undefined, 11 * hourMs), false)
  })

  it('is void if its last use is before a given time', () => {
    const since = (sinceMs: number) => ['early', 'recent'].map((id) => recordsWith()(app, id, sinceMs))
    assert.deepEqual(since(hourMs), [true, true])
    assert.deepEqual(since(hourMs + 1), [false, true])
    assert.deepEqual(since(10 * hourMs + 1), [false, false])
  })

  it('applies to no other namespace, registry, repository or build', () => {
    const hasRun = recordsWith()
    const digest = app.digest.replace(/:.{8}/, ':00000000') as Digest
    assert.equal(hasRun(app, 'other'), false)
    for (const change of [{ registry: 'other.test' }, { repository: 'team/other' }, { digest }])
      assert.equal(hasRun({ ...app, ...change }, 'recent'), false)
  })

  it('requires both keepUsed and public.duringOutage: namespaces', () => {
    for (const changes of [
      { keepUsed: undefined },
      { public: undefined },
      { public: { duringOutage: true } },
    ])
      assert.equal(recordsWith(changes)(app, 'recent'), false)
  })
})

describe('a local build', async () => {
  const image = await buildImage({ seed: 'app', layers: [{ sizeBytes: 10 }] })
  const index = await buildIndex([{ image, platform: hostPlatform() }])
  const [root, manifest] = [index.root.digest, image.root.digest]
  const emulated = await buildIndex([{ image, platform: { os: 'linux', architecture: 's390x' } }])
  const local = new LocalImages()
  const blob = (digest: Digest, child: Digest) => ({ digest, sizeBytes: 1, sources: [], children: [child] })
  local.apply({
    type: 'snapshot',
    images: [],
    blobs: [blob(root, manifest), blob(manifest, image.config.digest)],
  })

  function described({
    isOffered = true,
    refused = otherDigest,
    grants = {},
    isImport = false,
    content = index,
  }) {
    const canServe = (name: BlobName) => !isDeepStrictEqual(name, { registry, repository, digest: refused })
    const network = networkWith({
      catalog: { hasLocal: () => isOffered },
      manifests: {
        read: ({ digest }: BlobName) =>
          expectedBytes(content, digest === root ? content.root.digest : digest),
      },
      imageAccess: { requests: { canServe }, grantsOf: () => grants },
    })
    return buildDescriber(local, () => network)({ ...app, digest: root, isImport })
  }

  it("is kept with its platform's manifest", async () => {
    assert.deepEqual(await described({}), { ...app, digest: root, path: [manifest] })
  })

  for (const [title, facts] of [
    ['the node does not offer it', { isOffered: false }],
    ['its repository has no right to the index', { refused: root }],
    ['its repository has no right to the manifest that the index lists', { refused: manifest }],
    [
      'its repository has no right to the manifest of an emulated platform',
      { refused: manifest, content: emulated },
    ],
  ] as const)
    it(`is not kept if ${title}`, async () => assert.equal(await described(facts), undefined))

  it('reads only stored manifests below an index, and each once', async (t) => {
    const read = t.mock.fn(({ digest }: BlobName) => expectedBytes(index, digest))
    const imageAccess = { requests: { canServe: () => true }, grantsOf: () => ({}) }
    const network = networkWith({ catalog: { hasLocal: () => true }, manifests: { read }, imageAccess })
    const describe = buildDescriber(local, () => network)
    for (const digest of [manifest, root, root]) await describe({ ...app, digest })
    assert.deepEqual(
      read.mock.calls.map((call) => call.arguments[0].digest),
      [root, manifest],
    )

    const emulating = new LocalImages()
    emulating.apply({
      type: 'snapshot',
      images: [],
      blobs: [blob(root, otherDigest), blob(otherDigest, image.config.digest)],
    })
    const kept = await buildDescriber(emulating, () => network)({ ...app, digest: root })
    assert.deepEqual(kept?.path, [otherDigest])
  })

  it('stays an import until its registry has served it', async () => {
    assert.equal((await described({ isImport: true }))?.isImport, true)
    assert.equal((await described({ grants: { importProof: 'confirmed' } }))?.isImport, true)
    assert.equal((await described({ isImport: true, grants: { wasServed: true } }))?.isImport, false)
  })
})

describe('the policy', () => {
  const config = configWith({ private: ['r.test/team'], excludeReferences: ['^r.test/hidden', ':secret$'] })
  const build = { revision: 1, platforms: [], sizeBytes: 1, copies: '2', maxDiskPercent: 80 }
  const imports = [
    { name: 'r.test/imported:1', digest: app.digest, ...build },
    { name: 'r.test/imported:2', digest: fakeDigest('second'), ...build },
    { name: 'r.test/removed:1', revision: 1 },
  ]
  const removing = fakeDigest('removing')
  const { isExcluded, hasImports } = imageTests(config, imports, (digest) => digest === removing)
  const tagged = (...tags: string[]) => ({ tags: tags.map((tag) => ({ tag, atMs: 1 })) })

  for (const [title, fields, expected] of [
    ['an untagged build', {}, false],
    ['an untagged build of an excluded repository', { repository: 'hidden' }, true],
    ['a build whose only tag is excluded', tagged('secret'), true],
    ['a build with one shared tag', tagged('secret', '1'), false],
    ['a declared import', { repository: 'imported' }, true],
    ['a replaced import', { repository: 'imported', digest: otherDigest, isImport: true }, false],
    ['an import whose removal is pending', { digest: removing, isImport: true }, true],
    ['a pulled build with the digest of that import', { digest: removing }, false],
    ['a pulled build beside an import', { repository: 'imported', digest: otherDigest }, false],
    ['an import that is not declared', { repository: 'removed', isImport: true }, false],
  ] as const)
    it(`${expected ? 'excludes' : 'includes'} ${title}`, () =>
      assert.equal(isExcluded(keptCopy(fields)), expected))

  it('knows the repositories that have a declared import', () => {
    const results = ['imported', 'removed'].map((repository) => hasImports(keptCopy({ repository })))
    assert.deepEqual(results, [true, false])
  })
})

describe('the view of the cluster', () => {
  function member(
    name: string,
    record: Partial<Member['record']>,
    options: Parameters<typeof fakeMember>[1] = {},
  ): Member {
    const plain = fakeMember(name, options)
    return {
      ...plain,
      record: { ...plain.record, role: 'server', ...record },
    }
  }
  const server = member('server', {})
  const elsewhere = member('elsewhere', { role: 'agent' })
  const self = member('self', { role: 'agent' }, { self: true })
  const members = [self, server, elsewhere, member('dead', {}, { state: 'dead' })]
  const rules = (value: number) => ({ ...rulesMark(registry), value })
  const network = networkWith({
    membership: {
      ...fakeMembership(members),
      registriesOf: (peerId: string) =>
        peerId === self.record.peerId || peerId === elsewhere.record.peerId ? [] : [registry],
    },
    catalog: {
      registries: () => [registry],
      markValues: announcing({ departed: [...marksOf(app), rules(3)], server: [...marksOf(app), rules(7)] }),
    },
    tags: {
      notes: {
        of: () => [
          { digest: app.digest, sequence: 2 },
          { digest: otherDigest, sequence: 5 },
        ],
      },
    },
  })
  const cluster = keepCluster(network, (name) => name === registry)

  it('places copies only on live nodes that mirror the registry', () => {
    assert.deepEqual(cluster.nodes(registry), [self.record, server.record])
    assert.deepEqual(cluster.nodes('other.test'), [])
  })

  it('does not count the copy of a node that has left', () => {
    assert.deepEqual(cluster.marked(buildMark(app)), [{ node: server.record, value: app.lastUsedMs }])
  })

  it('dates a build by its own notes, if its registry has notes', () => {
    assert.equal(cluster.notedMs(app, '1'), 2000)
    assert.equal(cluster.notedMs({ ...app, registry: 'other.test' }, '1'), undefined)
  })

  it('accepts rules only from live servers', () => {
    assert.deepEqual(ruleServers(network), [{ peerId: server.record.peerId, revision: 7 }])
  })
})
