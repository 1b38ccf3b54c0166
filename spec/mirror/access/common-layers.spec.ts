import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { pathAt, toCandidate } from '../../../lib/base/core/candidate.ts'
import { mediaTypes } from '../../../lib/base/core/media-types.ts'
import { PulledManifests } from '../../../lib/mirror/access/pulled-manifests.ts'
import { blobAccess } from '../../../lib/mirror/access/rules/blob-access.ts'
import { listedBlobs } from '../../../lib/mirror/access/rules/ordinary-layers.ts'
import { peerPath } from '../../../lib/mirror/registry/handlers/sources.ts'
import { hopHeader, parseRequest } from '../../../lib/mirror/registry/http/request.ts'
import { resolvedAccess } from '../../support/access-settings.ts'
import { fakeDigest, fakeMember } from '../../support/fake-cluster.ts'
import { fc } from '../../support/fast-check.ts'

const registry = 'a.io'
const digest = fakeDigest('layer')
const layer = { mediaType: 'application/vnd.oci.image.layer.v1.tar+gzip', digest }
const checkPull = () => ({ isServed: () => false, isPrivate: async () => true })
const manifest = (fields: object) =>
  Buffer.from(JSON.stringify({ config: { digest: fakeDigest('config') }, layers: [layer], ...fields }))

describe("another private repository's blob", () => {
  const settings = { private: 'credentials' } as const
  const request = {
    registry,
    repository: 'mail',
    originals: ['mail'],
    isListedLayer: true,
    isAnonymous: false,
  }
  const stored = {
    isStored: true,
    heldUnder: ['cart'],
    isInOpenImage: false,
    isLayer: true,
    requestedFrom: [],
  }
  const downloading = (from: string, repository = 'cart') => ({
    isStored: false,
    heldUnder: [],
    requestedFrom: [{ registry: from, repository, originals: [repository], isPublicPull: false }],
  })
  const named = (repository: string, originals = [repository]) => ({ repository, originals })
  const ofTeam = { heldUnder: ['team/cart'] }
  const ofGroup = { heldUnder: ['org/team/app'] }
  const declared = {
    ...settings,
    public: { imports: true, duringOutage: false, repositories: ['a.io/mail'] },
  }
  for (const [situation, given, asked, known, reason] of [
    ['a stored layer', settings, {}, {}, 'common-layer'],
    ['a layer in flight', settings, {}, downloading(registry), 'common-layer'],
    ['a layer in flight from another registry', settings, {}, downloading('b.io'), 'other-repository'],
    ['a repository below its owner', settings, named('team/a/b'), ofTeam, 'other-repository'],
    ['a repository above its owner', settings, named('org/x'), ofGroup, 'other-repository'],
    ['another group of its organization', settings, named('org/dev/x'), ofGroup, 'other-repository'],
    ['another repository of its group', settings, named('org/team/x'), ofGroup, 'common-layer'],
    [
      'a layer in flight for another group',
      settings,
      named('org/dev/x'),
      downloading(registry, 'org/team/app'),
      'other-repository',
    ],
    ['another owner', settings, named('teams/mail'), ofTeam, 'other-repository'],
    ['a repository with the name of its owner', settings, named('team'), ofTeam, 'other-repository'],
    [
      'a name that is rewritten into its owner',
      settings,
      named('team/dev/x', ['dev/x']),
      ofTeam,
      'other-repository',
    ],
    ['a rewritten name of unknown origin', settings, named('team/x', []), ofTeam, 'other-repository'],
    [
      'a layer in flight for another owner',
      settings,
      {},
      downloading(registry, 'team/cart'),
      'other-repository',
    ],
    [
      'a layer in flight from an unknown source',
      settings,
      {},
      { isStored: false, heldUnder: [] },
      'unknown-source',
    ],
    ['a layer that the pull does not list', settings, { isListedLayer: false }, {}, 'other-repository'],
    [
      'a manifest or configuration that the pull lists as a layer',
      settings,
      {},
      { isLayer: false },
      'other-repository',
    ],
    ['a client without a certificate', settings, { isAnonymous: true }, {}, 'other-repository'],
    ['a pull that no registry has seen', declared, {}, {}, 'other-repository'],
    ['a list', { private: [registry] }, {}, {}, 'other-repository'],
  ] as const)
    it(`is ${reason === 'common-layer' ? 'served' : 'refused'} for ${situation}`, () =>
      assert.equal(
        blobAccess(resolvedAccess(given), { ...request, ...asked }, { ...stored, ...known }).reason,
        reason,
      ))

  it("is marked as listed only in a peer's request to the same registry", () => {
    const path = peerPath('blobs', 'mail', { registry, digest, isListedLayer: true })
    const foreign = pathAt(
      { ...toCandidate(fakeMember('peer')).peer, heldAs: { registry: 'b.io', repository: 'x' } },
      path,
    )
    const isMarked = (url: string, headers = {}) => {
      const parsed = parseRequest('GET', url, headers)
      return 'value' in parsed && parsed.value.isListedLayer === true
    }
    const hop = { [hopHeader]: '1' }
    assert.deepEqual([isMarked(path, hop), isMarked(path), isMarked(foreign, hop)], [true, false, false])
  })
})

describe("a pull's manifest", () => {
  it('lists OCI and Docker layers as ordinary', () => {
    for (const mediaType of [layer.mediaType, 'application/vnd.docker.image.rootfs.diff.tar.gzip'])
      assert.equal(listedBlobs(manifest({ layers: [{ digest, mediaType }] })).get(digest), 'layer')
  })

  it('lists no layer as ordinary that a registry may have skipped', () => {
    for (const fields of [
      { layers: [{ ...layer, urls: ['https://example.com'] }] },
      { layers: [{ digest, mediaType: 'application/vnd.oci.image.layer.nondistributable.v1.tar+gzip' }] },
      { layers: [{ digest, mediaType: 'application/vnd.docker.image.rootfs.foreign.diff.tar.gzip' }] },
      { layers: [{ ...layer, Digest: fakeDigest('other') }] },
      { layerſ: [] },
      { config: layer },
      { mediaType: mediaTypes.ociIndex },
    ])
      assert.notEqual(listedBlobs(manifest(fields)).get(digest), 'layer', JSON.stringify(fields))
  })

  it('yields only its own digests, whatever its fields contain', async () => {
    const entry = fc.oneof(
      fc.jsonValue(),
      fc.record({ digest: fc.constant(digest), mediaType: fc.jsonValue() }),
    )
    const value = fc.oneof(entry, fc.array(entry))
    const fields = fc.dictionary(fc.constantFrom('layers', 'config', 'manifests', 'mediaType'), value)
    await fc.assert(
      fc.property(fields.map(manifest), (bytes) =>
        listedBlobs(bytes)
          .keys()
          .every((one) => bytes.includes(one)),
      ),
    )
  })

  it('counts for its own repository once it is stored, unless it is a blob of another manifest', async () => {
    const [inner, outer] = [fakeDigest('inner'), fakeDigest('outer')]
    const store = new Map([[outer, manifest({ layers: [{ digest: inner }] })]])
    const pulls = new PulledManifests({
      checkPull,
      readLocal: async (one) => store.get(one),
      parentsOf: async () => [],
    })
    const lists = (repository = 'mail') => pulls.listsLayer({ registry, repository, digest })
    pulls.requested({ registry, repository: 'mail', digest: inner })
    assert.equal(await lists(), false)
    store.set(inner, manifest({}))
    assert.deepEqual([await lists(), await lists('cart')], [true, false])
    pulls.requested({ registry, repository: 'mail', digest: outer })
    assert.equal(await lists(), false)
  })

  const index = Buffer.from('{"manifests":[]}')
  for (const [above, ancestors, counts] of [
    ['two indexes', [index, index], true],
    ['a manifest', [manifest({})], false],
    ['an index inside a manifest', [index, manifest({})], false],
    ['a manifest that looks like an index', [Buffer.from('{"manifests":[],"Layers":[]}')], false],
    ['an unreadable blob', [undefined], false],
  ] as const)
    it(`${counts ? 'counts' : 'does not count'} below ${above} that containerd had stored before`, async () => {
      const chain = [manifest({}), ...ancestors]
      const digests = chain.map((_, depth) => fakeDigest(`depth ${depth}`))
      const pulls = new PulledManifests({
        checkPull,
        readLocal: async (one) => chain[digests.indexOf(one)],
        parentsOf: async (one) => digests.filter((_, depth) => digests[depth - 1] === one),
      })
      pulls.requested({ registry, repository: 'mail', digest: fakeDigest('depth 0') })
      assert.equal(await pulls.listsLayer({ registry, repository: 'mail', digest }), counts)
    })
})
