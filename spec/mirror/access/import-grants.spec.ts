import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { stagedTagPrefix } from '../../../lib/base/core/import-record.ts'
import { nameEvidence, unnamedEvidenceIn } from '../../../lib/mirror/access/evidence-migration.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'
import { keptCopy } from '../../support/fixtures.ts'
import { blobOf, image, manifestOf, refused, served, startGranting } from './granting-nodes.ts'

const manifest = manifestOf(image)
const alias = { ...image, reference: 'alias' }
const original = manifestOf({ ...image, repository: 'base/app' })
const staged = { name: `a.io/team/app:${stagedTagPrefix}1@${image.digest}` }

describe("the name by digest that CRI adds to an import's copy", () => {
  for (const [title, other, kinds] of [
    ['lasts while it is the only name', undefined, ['confirmed']],
    ['ends with the import if a pulled tag remains', alias, []],
  ] as const)
    it(title, async (t) => {
      const { node, peer } = await startGranting(t)
      peer.import()
      for (const name of [image, manifest, other ?? image]) node.pull(name)
      peer.leave()
      node.remove()
      assert.deepEqual(node.own(), kinds)
    })

  it('ends if only a staged import remains beside it', async (t) => {
    const { node } = await startGranting(t)
    node.import()
    node.pull(manifest)
    node.import(image, staged)
    node.remove()
    assert.deepEqual(node.own(), [])
  })
})

describe("a pull of an imported manifest's", () => {
  for (const isLocal of [true, false])
    for (const [title, name, kinds] of [
      ['imported tag is a copy', image, ['confirmed']],
      ['other tag is no copy', alias, []],
    ] as const)
      it(`${title}, if ${isLocal ? 'this node' : 'a peer'} has the import`, async (t) => {
        const { node, peer } = await startGranting(t)
        const importer = isLocal ? node : peer
        importer.import(image, { namespace: 'default' })
        node.grants.pullGranted(name)
        node.pull(name)
        importer.grants.storeChanged({ type: 'image-deleted', namespace: 'default', name: 'a.io/team/app:1' })
        assert.deepEqual(node.own(), kinds)
      })

  it('tag is no copy an hour after it began, if the import is gone', async (t) => {
    const { node, peer, state } = await startGranting(t)
    peer.import()
    node.grants.pullGranted(image)
    peer.leave()
    state.nowMs += 3_600_000
    node.pull()
    assert.deepEqual(node.own(), [])
  })

  it('tag is no copy if imports are private, because the registry has then authorized it', async (t) => {
    const { node, peer, state } = await startGranting(t, { public: { imports: false } })
    peer.import()
    node.pull()
    state.given = {}
    assert.deepEqual(node.own(), [])
  })

  it('tag is no copy if it is kept only for its use', async (t) => {
    const { node, peer } = await startGranting(t)
    peer.import()
    node.put(image, [], { kept: keptCopy({ isImport: true }) })
    peer.leave()
    node.pull()
    assert.deepEqual(node.own(), [])
  })
})

it("a peer's local build passes no grant to a pull", async (t) => {
  const { node, peer } = await startGranting(t)
  peer.put(image, [blobOf(image.digest)])
  assert.equal(node.grants.of(image).importProof, 'built')
  node.grants.pullGranted(image)
  node.pull()
  peer.leave()
  assert.deepEqual([node.own(), node.evidence.importOf(image)], [[], undefined])
})

it('a staged import inherits no grant, and its name stays hidden from the registry', async (t) => {
  const { node, peer } = await startGranting(t)
  peer.import()
  node.pull(alias)
  assert.equal(node.grants.isStaged(image), false)
  node.import(image, staged)
  assert.deepEqual([node.own(), node.grants.isStaged(image)], [[], true])
  assert.deepEqual(
    node.grants.fromRegistry().map(({ reference }) => reference),
    ['alias'],
  )
})

it('only pulled names are checked daily at the registry', async (t) => {
  const { node } = await startGranting(t)
  node.pull()
  node.import({ ...image, reference: 'own', digest: fakeDigest('own') })
  assert.deepEqual(
    node.grants.pulledImages()?.map(({ reference }) => reference),
    ['1'],
  )
})

it("an import's end removes its record, so that the name gains none from a later pull", async (t) => {
  const { node } = await startGranting(t)
  node.import()
  node.put(image, [], { isImportEnded: true })
  node.pull()
  assert.deepEqual(node.own(), [])
})

it('a new listing of the store ends the grants of the names that it lacks', async (t) => {
  const { node, peer } = await startGranting(t)
  node.import()
  node.grants.storeChanged({ type: 'snapshot', images: [], blobs: [] })
  assert.equal(peer.grants.of(image).importProof, undefined)
})

it('a node with a list of private names announces no grant and no mark', async (t) => {
  const { node } = await startGranting(t, { private: ['a.io'] })
  node.import()
  node.grants.record(manifest, served)
  node.grants.withheld('a.io')
  assert.deepEqual([...node.announced.grants.values(), ...node.announced.marks.values()].flat(), [])
})

describe("root's new name for an image", () => {
  const rename = [blobOf(image.digest, 'a.io/base/app')]

  it('is public only while its original is, and the registry learns only the original', async (t) => {
    const { node } = await startGranting(t)
    node.put(image, rename)
    assert.deepEqual([node.own(), node.grants.fromRegistry()], [[], [original]])
    node.grants.record(original, { ...served, standing: 'provisional' })
    assert.deepEqual(node.own(), ['confirmed'])
    node.grants.record(original, refused)
    assert.deepEqual(node.own(), [])
  })

  it('is public if the operator has published its original', async (t) => {
    const { node } = await startGranting(t, { public: { imports: true, repositories: ['a.io/base'] } })
    node.put(image, rename)
    assert.deepEqual(node.own(), ['confirmed'])
  })

  it("passes its original's condition on to its name by digest", async (t) => {
    const { node } = await startGranting(t)
    node.put(image, rename)
    node.grants.record(original, { ...served, standing: 'provisional' })
    node.put(manifest, rename)
    node.grants.record(original, refused)
    assert.deepEqual(node.own(), [])
  })

  it('gains nothing from a registry on another port of the same host', async (t) => {
    const { node } = await startGranting(t, { public: { imports: true, repositories: ['a.io/base'] } })
    node.pull({ ...original, registry: 'a.io:5000' })
    node.put(image, rename)
    assert.deepEqual(node.own(), [])
  })

  it('reveals no excluded original to its registry', async (t) => {
    const { node } = await startGranting(t)
    node.put(image, [{ ...blobOf(image.digest, 'a.io/base/app', 'b.io/secret'), sources: ['a.io'] }])
    assert.deepEqual(node.grants.fromRegistry(), [original])
  })
})

describe('the unchecked import record of an earlier release', () => {
  for (const [title, verdict, kinds] of [
    ['ends with a refusal', refused, []],
    ['outlasts a 404', { ...refused, source: undefined }, ['confirmed']],
  ] as const)
    it(title, async (t) => {
      const { node } = await startGranting(t)
      node.pull()
      node.evidence.setImport(image, { proof: 'confirmed', basis: undefined })
      node.grants.record(manifest, verdict)
      assert.deepEqual(node.own(), kinds)
    })
})

it("a new import is not ended by the registry's refusal of its name", async (t) => {
  const { node } = await startGranting(t)
  node.import()
  node.grants.record(manifest, refused)
  assert.deepEqual(node.own(), ['confirmed'])
})

for (const [title, marks, blobs] of [
  ['that K3s has pulled', { pulled: true }, [blobOf(image.digest)]],
  ['whose manifest is missing', {}, []],
  ['without a host', { name: 'app:1' }, [blobOf(image.digest)]],
] as const)
  it(`a name ${title} is no local build`, async (t) => {
    const { node } = await startGranting(t)
    node.put(image, blobs, marks)
    assert.deepEqual([...node.announced.grants.values()].flat(), [])
  })

it("an import's grant covers the manifests of an index, but not the layers of a manifest", async (t) => {
  const { node, peer } = await startGranting(t)
  const [platform, layer] = [fakeDigest('platform'), fakeDigest('layer')]
  const single = { ...alias, digest: fakeDigest('single') }
  const withChildren = (digest: typeof layer, children: (typeof layer)[]) => ({ ...blobOf(digest), children })
  const blobs = [withChildren(platform, [layer]), { ...blobOf(layer), children: undefined }]
  node.put(image, [withChildren(image.digest, [platform]), ...blobs], { imported: true })
  node.put(single, [withChildren(single.digest, [platform, layer]), ...blobs], { imported: true })
  const proofs = [platform, layer].map((digest) => peer.grants.of({ ...image, digest }).importProof)
  assert.deepEqual(proofs, ['confirmed', undefined])
})

it("an endpoint's grant outlasts a refusal, which only a withdrawal can apply", async (t) => {
  const { node } = await startGranting(t)
  node.pull()
  for (const verdict of [served, { ...refused, atMs: 1 }]) node.grants.record(manifest, verdict)
  assert.deepEqual(node.own(), ['served'])
})

it('a private pull gains nothing from an import of its manifest under another repository', async (t) => {
  const { node } = await startGranting(t)
  node.import({ ...image, repository: 'other/app' })
  node.pull(manifest)
  assert.deepEqual(node.own(), [])
})

it("root's new name for an import is an import too", async (t) => {
  const { node } = await startGranting(t)
  node.import({ ...image, repository: 'other/app' })
  node.put(image, [blobOf(image.digest, 'a.io/other/app')])
  assert.deepEqual(node.own(), ['confirmed'])
})

it("a local build's grant does not pass to a name that arrives without a pull through that grant", async (t) => {
  const { node } = await startGranting(t)
  const top = { ...blobOf(fakeDigest('top')), children: undefined }
  const root = { ...blobOf(image.digest), children: [top.digest] }
  const inDocker = [root, top].map((blob) => ({ ...blob, isUnsourcedInDocker: true }) as const)
  node.put(image, inDocker, { namespace: 'moby' })
  node.put(
    manifest,
    inDocker.with(0, {
      ...blobOf(image.digest, 'a.io/team/app'),
      children: root.children,
      isUnsourcedInDocker: true,
    }),
  )
  node.grants.storeChanged({ type: 'image-deleted', namespace: 'moby', name: 'a.io/team/app:1' })
  assert.deepEqual(node.own(), [])
})

describe('an import record of 0.5.0, which names only a digest,', () => {
  const key = `a.io@${image.digest}`
  for (const [title, marks, isConfirmed, isRefused, proof] of [
    ['stays confirmed', {}, true, false, 'confirmed'],
    ['is only presumed after a refusal', {}, true, true, 'presumed'],
    [
      "is only presumed for Docker's image, which may have been pushed",
      { namespace: 'moby' },
      true,
      false,
      'presumed',
    ],
    [
      'does not apply to an image that K3s has pulled, unless it was confirmed',
      { pulled: true },
      false,
      false,
      undefined,
    ],
    ['does not apply to a staged import', { ...staged, imported: true }, true, false, undefined],
  ] as const)
    it(title, async (t) => {
      const { node } = await startGranting(t)
      const [local = assert.fail()] = node.put(image, [blobOf(image.digest, 'a.io/team/app')], marks)
      if (isRefused) node.evidence.setVerdict(manifest, refused)
      const saved = { imported: [key], confirmedImports: isConfirmed ? [key] : [] }
      nameEvidence(unnamedEvidenceIn(saved) ?? assert.fail(), [local], node.evidence)
      assert.equal(node.evidence.importOf(local)?.proof, proof)
    })

  it('is not applied again after its conversion', () =>
    assert.equal(unnamedEvidenceIn({ imported: [key], importedNames: [] }), undefined))
})

it("a repository's public verdict of 0.4.0 does not replace an image's refusal", async (t) => {
  const { node } = await startGranting(t)
  const names = node.pull()
  node.evidence.setVerdict(manifest, refused)
  nameEvidence(
    unnamedEvidenceIn({ verdicts: [['a.io/team/app', true, 1]] }) ?? assert.fail(),
    names,
    node.evidence,
  )
  assert.deepEqual(node.evidence.verdict(manifest), refused)
})
