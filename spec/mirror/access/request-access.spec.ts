import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { ClientKind } from '../../../lib/base/core/client.ts'
import type { Digest } from '../../../lib/base/core/digest.ts'
import type { LookupQuery } from '../../../lib/base/core/lookup.ts'
import { mediaTypes } from '../../../lib/base/core/media-types.ts'
import { AirGaps } from '../../../lib/mirror/access/air-gaps.ts'
import { RequestAccess, type RequestAccessOptions } from '../../../lib/mirror/access/request-access.ts'
import { resolvedAccess } from '../../support/access-settings.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'

const [registry, repository] = ['r.test', 'team/app']
const [build, openBuild, layer] = [fakeDigest('build'), fakeDigest('open'), fakeDigest('layer')]
const blocked = fakeDigest('blocked')
const config = { mediaType: 'application/json', digest: fakeDigest('config'), size: 1 }
const layers = [{ mediaType: 'application/vnd.oci.image.layer.v1.tar', digest: layer, size: 1 }]
const manifest = Buffer.from(
  JSON.stringify({ schemaVersion: 2, mediaType: mediaTypes.ociManifest, config, layers }),
)
const byTag = (tag: string) => ({ target: { kind: 'tag', repository, tag } }) as const
const byDigest = (digest: Digest, name = repository) =>
  ({ target: { kind: 'digest', repository: name, digest } }) as const
const query = (fields: Partial<LookupQuery>): LookupQuery => ({
  registry,
  from: 'containerd',
  ...byTag('1'),
  ...fields,
})

/** Only `openBuild`, the tag `open` and the repository `open` are public. */
function accessWith(options: Partial<RequestAccessOptions> = {}, origin = {}) {
  return new RequestAccess({
    settings: () =>
      resolvedAccess({
        private: 'credentials',
        public: { imports: true, repositories: ['r.test/open'], duringOutage: false },
        hasNoUpstream: (name) => name === 'unguarded.test',
      }),
    catalog: {
      hasLocal: () => false,
      localOrigin: () => ({ labelled: [], heldIn: [], roles: [], requestedFrom: [], ...origin }),
    },
    images: {
      isOpen: async ({ reference, builds }) =>
        reference === 'open' || (builds?.[0] ?? reference) === openBuild,
      isOpenToAnyClient: async () => false,
      isOpenRepository: () => false,
      accessOf: ({ digest }) => ({
        isOpen: digest === openBuild,
        reason: digest === blocked ? 'blocked' : 'public',
      }),
    },
    originalsOf: (_, asked) => [asked],
    isImport: () => false,
    readLocal: async () => manifest,
    parentsOf: async () => [],
    checkPull: ({ digest }) => ({
      isServed: () => digest === openBuild,
      isPrivate: async () => digest === build,
    }),
    ...options,
  })
}

describe('a request', () => {
  const rows: [title: string, isServed: boolean, fields: Partial<LookupQuery>, builds?: Digest[]][] = [
    ['for a private tag', false, {}],
    ['for an open tag', true, byTag('open')],
    ['for the open build of a tag', true, {}, [openBuild]],
    ['that resolves a private digest', false, { ...byDigest(build), head: true }],
    ['that resolves an open digest', true, { ...byDigest(openBuild), head: true }],
    ['that downloads by digest', true, byDigest(build)],
    ['that downloads a blocked manifest', false, byDigest(blocked)],
    ['that downloads it at the second entry', false, { ...byDigest(blocked), entry: 'second' }],
    ['that downloads it for a peer', true, { ...byDigest(blocked), from: 'peer' }],
    ['that downloads it for a command', true, { ...byDigest(blocked), from: 'starling' }],
    ['from a peer', true, { from: 'peer' }],
    ["from the node's own command", true, { from: 'starling' }],
    ['for a digest without a certificate', false, { ...byDigest(build), from: 'anonymous-starling' }],
    [
      'for a tag that is open only to pods, without a certificate',
      false,
      { ...byTag('open'), from: 'anonymous-containerd' },
    ],
    ['for a private tag at the first entry', false, { entry: 'first' }, [build]],
    ['for a private tag at the second entry', false, { entry: 'second' }, [build]],
    ['for a private digest at the second entry', false, { ...byDigest(build), head: true, entry: 'second' }],
  ]
  for (const [title, isServed, fields, builds] of rows)
    it(`${title} is ${isServed ? 'served' : 'declined'}`, async () =>
      assert.equal((await accessWith().refusal(registry, query(fields), builds)) === undefined, isServed))

  it('for a blocked manifest is declined under a name that is rewritten from its repository', async () => {
    const access = accessWith({ originalsOf: () => ['open', repository] })
    assert.match((await access.refusal(registry, query(byDigest(blocked, 'cache/app')))) ?? '', /blocks/)
  })

  it('is declined with the reason that its client can act on', async () => {
    const reasonOf = (fields: Partial<LookupQuery>) => accessWith().refusal(registry, query(fields))
    assert.match((await reasonOf({})) ?? '', /must authorize/)
    assert.match((await reasonOf({ ...byDigest(build), from: 'anonymous-starling' })) ?? '', /no certificate/)
  })

  it("causes a check for a withdrawal only at a pull's first request", async () => {
    const begun: string[] = []
    const access = accessWith({ onPull: ({ reference }) => void begun.push(reference) })
    await access.refusal(registry, query({ ...byTag('first'), head: true, entry: 'first' }))
    await access.refusal(registry, query({ ...byTag('second'), head: true, entry: 'second' }))
    await access.refusal(registry, query(byTag('download')))
    assert.deepEqual(begun, ['first'])
  })

  it("of a new node does not count as this node's pull, which could keep a grant", async (t) => {
    const isOpen = t.mock.fn(async (_name: unknown, _isForOtherNode?: boolean) => true)
    const access = accessWith({ images: { isOpen } as never })
    for (const from of ['containerd', 'new-node'] as const) await access.refusal(registry, query({ from }))
    assert.deepEqual(
      isOpen.mock.calls.map((call) => call.arguments[1]),
      [false, true],
    )
  })

  it('for a rewritten name is private unless all its originals are open', async () => {
    for (const [originals, isPrivate] of [
      [['open'], false],
      [['open', repository], true],
      [[], true],
    ] as const) {
      const access = accessWith({ originalsOf: () => originals })
      assert.equal((await access.refusal(registry, query({}))) !== undefined, isPrivate)
      assert.equal(access.isPrivate(registry, repository), isPrivate)
    }
  })
})

describe('a blob', () => {
  const blob = { registry, repository, digest: layer }
  const heldIn = (name: string, isSource: boolean, digest = build) => ({
    heldIn: [{ registry, repository: name, digest, isSource }],
  })
  const from = (name: string) => ({ registry, repository: name })

  for (const [title, isServed, origin] of [
    ["with the repository's label", true, { labelled: [repository] }],
    ["with another repository's label", false, { labelled: ['team/base'], roles: ['layer'] }],
    ['in an image from the repository', true, heldIn(repository, true)],
    ["in an image that only has the repository's name", false, heldIn(repository, false)],
    ['in an open image', true, heldIn('bank/app', true, openBuild)],
    ['that an open index only lists', false, heldIn('bank/app', false, openBuild)],
    ['that another repository is downloading', false, { requestedFrom: [from('bank/app')] }],
  ] as const)
    it(`${title} is ${isServed ? 'served' : 'refused'}`, () =>
      assert.equal(accessWith({}, origin).canServe(blob), isServed))

  it('of another repository is served if no image is private', () => {
    const access = accessWith({ settings: () => resolvedAccess({}) }, { labelled: ['bank/app'] })
    assert.equal(access.canServe(blob), true)
  })

  it('is no common layer if a pull has requested it as a manifest', async () => {
    const access = accessWith({}, { labelled: ['team/base'], roles: ['layer'] })
    const isShared = () => access.canServe(blob, { isListedLayer: true, from: 'containerd' })
    await pull(access, [build])
    assert.equal(isShared(), true)
    await pull(access, [layer])
    assert.equal(isShared(), false)
  })

  it('in an import of the repository is served', () => {
    assert.equal(accessWith({ isImport: () => true }, heldIn(repository, false)).canServe(blob), true)
  })

  it('is a common layer only if every manifest lists it as a layer, and the client has a certificate', () => {
    const isShared = (roles: string[], from: ClientKind = 'containerd') =>
      accessWith({}, { labelled: ['team/base'], roles }).canServe(blob, { isListedLayer: true, from })
    assert.deepEqual(
      [
        isShared(['layer']),
        isShared([]),
        isShared(['layer', 'other']),
        isShared(['layer'], 'anonymous-containerd'),
      ],
      [true, false, false, false],
    )
  })

  it('that was read ahead never has a wider audience than its download', () => {
    const downloading = accessWith({}, { requestedFrom: [from(repository)] })
    assert.equal(downloading.canServe(blob), true)
    assert.equal(downloading.canServe(blob, undefined, from('bank/app')), false)
    assert.equal(accessWith().canServe(blob, undefined, from(repository)), false)
    assert.equal(
      accessWith().canServe({ ...blob, registry: 'unguarded.test' }, undefined, from(repository)),
      false,
    )
  })

  /** Requests manifests and then their layer, as containerd does. */
  async function pull(access: RequestAccess, manifests: Digest[], name = repository, fields = {}) {
    const claim = { lost: [], isManifest: true }
    for (const digest of manifests)
      await access.isListedLayer(registry, query({ ...byDigest(digest, name), claim, ...fields }))
    return access.isListedLayer(registry, query(byDigest(layer, name)))
  }

  it('is listed only for the repository of a download that the registry has authorized', async () => {
    const access = accessWith()
    assert.equal(await pull(access, [build]), true)
    assert.equal(await pull(access, [], 'team/other'), false)
    assert.equal(await access.isListedLayer('other.test', query(byDigest(layer))), false)
    for (const manifests of [[openBuild], [build, openBuild], [fakeDigest('unchecked')]])
      assert.equal(await pull(accessWith(), manifests), false)
    for (const fields of [{ head: true }, { from: 'anonymous-containerd' }, { from: 'peer' }] as const)
      assert.equal(await pull(accessWith(), [build], repository, fields), false)
  })

  it('is listed for a peer only if the peer has checked that', async () => {
    for (const isListedLayer of [true, false])
      assert.equal(
        await accessWith().isListedLayer(registry, query({ from: 'peer', isListedLayer })),
        isListedLayer,
      )
  })

  it('is public while only public pulls of its repository list it', async () => {
    const access = accessWith({}, { labelled: ['bank/app'] })
    await pull(access, [openBuild], 'bank/other')
    assert.equal(access.canServe(blob), false)
    await pull(access, [openBuild], 'bank/app')
    assert.equal(access.canServe(blob), true)
    assert.equal(access.canServe({ ...blob, digest: fakeDigest('unlisted') }), false)
    await pull(access, [build], 'bank/app')
    assert.equal(access.canServe(blob), false)
  })
})

it('a registry without private images serves a name whose original is unknown', async () => {
  const access = accessWith({
    settings: () => resolvedAccess({ private: ['other.test'] }),
    originalsOf: () => [],
  })
  assert.deepEqual(
    [await access.refusal(registry, query({})), access.isPrivate(registry, repository)],
    [undefined, false],
  )
})

it('a repository that the registry serves anonymously is not private', () => {
  const images = { isOpenRepository: (_: string, name: string) => name === repository }
  const access = accessWith({ images: images as RequestAccessOptions['images'] })
  assert.deepEqual(
    [access.isPrivate(registry, repository), access.isPrivate(registry, 'bank/app')],
    [false, true],
  )
})

it('a name confers the right to its blobs only once containerd has failed at a registry that has never responded', async () => {
  const facts = { hasFailed: true as boolean | undefined, hasResponded: false, nowMs: 0 }
  const airGaps = new AirGaps({
    client: { failsForContainerd: async () => facts.hasFailed },
    unverified: { hasNeverResponded: () => !facts.hasResponded },
    clock: { monotonicMs: () => facts.nowMs, wallMs: () => 0 },
  })
  const heldIn = [{ registry, repository, digest: build, isSource: false }]
  const access = accessWith({ isAirGapped: (name) => airGaps.has(name) }, { heldIn })
  const isServed = () => access.canServe({ registry, repository, digest: layer })
  async function after(changes: Partial<typeof facts>): Promise<boolean> {
    Object.assign(facts, { nowMs: facts.nowMs + 60_000, ...changes })
    await Promise.resolve(isServed())
    return isServed()
  }
  assert.deepEqual([isServed(), await after({ nowMs: 0 }), airGaps.revision], [false, true, 1])
  assert.equal(await after({ hasResponded: true }), false)
  assert.equal(await after({ hasResponded: false, hasFailed: undefined }), false)
})
