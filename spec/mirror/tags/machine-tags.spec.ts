import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { TagLookup } from '../../../lib/base/core/cluster.ts'
import type { Digest } from '../../../lib/base/core/digest.ts'
import type { Platform } from '../../../lib/base/core/platform.ts'
import { MachineTags } from '../../../lib/mirror/tags/machine-tags.ts'
import { fakeCatalog, fakeMember, fakeMembership } from '../../support/fake-cluster.ts'
import { indexOf } from '../../support/index-shapes.ts'
import { buildArtifact, buildImage, buildIndex, type TestImage } from '../../support/oci-image.ts'

const name = { registry: 'docker.io', repository: 'library/app', tag: '1' }
const amd64 = { os: 'linux', architecture: 'amd64' }
const arm64 = { os: 'linux', architecture: 'arm64' }
const imageFor = (platform: typeof amd64, seed = 'app') =>
  buildImage({ seed, layers: [{ sizeBytes: 100 }], platform })

/** The image that these nodes have under the tag, and the blobs of it that they lack. */
interface Holding {
  readonly image: TestImage
  readonly nodes: readonly string[]
  readonly lacks?: readonly Digest[]
}

function setUp(holdings: readonly Holding[], silent: readonly string[] = []) {
  const members = new Map(
    holdings.flatMap(({ nodes }) => nodes).map((node) => [node, fakeMember(node, { self: node === 'self' })]),
  )
  const holders: Record<string, ReturnType<typeof fakeMember>[]> = {}
  for (const { image, nodes, lacks = [] } of holdings) {
    for (const digest of image.blobs.keys()) {
      if (lacks.includes(digest)) continue
      const key = `docker.io ${digest}`
      holders[key] = [...(holders[key] ?? []), ...nodes.flatMap((node) => members.get(node) ?? [])]
    }
  }
  const sides = holdings
    .map(({ image, nodes }) => ({ digest: image.root.digest, holders: nodes.length }))
    .sort((a, b) => b.holders - a.holders)
  const [first] = sides
  const found: TagLookup =
    first === undefined
      ? { state: 'unknown' }
      : sides.length === 1
        ? { state: 'agreed', ...first }
        : { state: 'disputed', sides }
  const read: Digest[] = []
  const tagsFor = (machine: typeof amd64) =>
    new MachineTags({
      catalog: fakeCatalog({
        registries: ['docker.io'],
        tags: { 'docker.io/library/app:1': found },
        holders,
      }),
      membership: fakeMembership([...members.values()]),
      machine: { ...machine, variant: undefined } satisfies Platform,
      async read({ digest }) {
        read.push(digest)
        const giver = holders[`docker.io ${digest}`]?.find(({ record }) => !silent.includes(record.name))
        const blob = holdings.flatMap(({ image }) => image.blobs.get(digest) ?? [])[0]
        return giver && blob && Buffer.concat(await Array.fromAsync(blob.bytes()))
      },
    })
  return { tagsFor, read }
}

describe('tag resolution by platform', () => {
  it('rejects an image that exists only for another platform, and names its holder', async () => {
    const { tagsFor } = setUp([{ image: await imageFor(arm64), nodes: ['node-2'] }])
    assert.deepEqual(await tagsFor(amd64).find(name), {
      state: 'foreign',
      detail: 'no live node has docker.io/library/app:1 for linux/amd64: node-2 has it only for linux/arm64',
    })
    assert.equal((await tagsFor(arm64).find(name)).state, 'agreed')
    const asked = { platform: { ...arm64, variant: undefined } }
    assert.equal((await tagsFor(amd64).find(name, asked)).state, 'agreed', 'it is asked for arm64')
  })

  it('accepts a pulled image of another platform, but not an index of it, which containerd would reject', async () => {
    const single = await imageFor(arm64)
    const index = await buildIndex([{ image: single, platform: arm64 }])
    const stateOf = async (image: TestImage) =>
      (
        await setUp([{ image, nodes: ['node-2'] }])
          .tagsFor(amd64)
          .find(name, { isPulled: () => true })
      ).state
    assert.deepEqual([await stateOf(single), await stateOf(index)], ['agreed', 'foreign'])
  })

  for (const [os, architecture] of [
    ['wasip1', 'wasm'],
    ['wasip2', 'wasm'],
    ['wasi', 'wasm32'],
    ['unknown', 'unknown'],
  ] as const) {
    it(`resolves a ${os}/${architecture} image on every platform, alone or in an index`, async () => {
      const platform = { os, architecture }
      const single = await imageFor(platform)
      for (const image of [single, await buildIndex([{ image: single, platform }])]) {
        const { tagsFor } = setUp([{ image, nodes: ['node-2'] }])
        for (const machine of [amd64, arm64])
          assert.deepEqual(await tagsFor(machine).find(name), {
            state: 'agreed',
            digest: image.root.digest,
            holders: 1,
          })
      }
    })
  }

  it('prefers a native image to a WebAssembly image with the same tag', async () => {
    const native = await imageFor(amd64)
    const { tagsFor } = setUp([
      { image: await imageFor({ os: 'wasip1', architecture: 'wasm' }), nodes: ['node-2', 'node-3'] },
      { image: native, nodes: ['node-1'] },
    ])
    assert.deepEqual(await tagsFor(amd64).find(name), {
      state: 'agreed',
      digest: native.root.digest,
      holders: 1,
    })
  })

  it('resolves to the image of the requesting platform, regardless of the majority', async () => {
    const [mine, other] = [await imageFor(amd64), await imageFor(arm64)]
    const { tagsFor } = setUp([
      { image: other, nodes: ['node-2', 'node-3'] },
      { image: mine, nodes: ['node-1'] },
    ])
    assert.deepEqual(await tagsFor(amd64).find(name), {
      state: 'agreed',
      digest: mine.root.digest,
      holders: 1,
    })
    assert.deepEqual(await tagsFor(arm64).find(name), {
      state: 'agreed',
      digest: other.root.digest,
      holders: 2,
    })
  })

  it('treats an index and its image for this platform as agreeing', async () => {
    const [mine, other] = [await imageFor(amd64), await imageFor(arm64)]
    const index = await buildIndex([
      { image: other, platform: arm64 },
      { image: mine, platform: amd64 },
    ])
    const { tagsFor } = setUp([
      { image: index, nodes: ['node-2', 'node-3'] },
      { image: mine, nodes: ['node-1'] },
    ])
    assert.deepEqual(await tagsFor(amd64).find(name), {
      state: 'agreed',
      digest: index.root.digest,
      holders: 3,
    })
    assert.equal((await tagsFor(arm64).find(name)).state, 'agreed')
  })

  it('treats a pull and an archive with one image ID as agreeing, and prefers the pull while it is complete', async () => {
    const build = (gzip: boolean) =>
      buildImage({ seed: 'app', layers: [{ sizeBytes: 100, gzip }], platform: amd64 })
    const [compressed, archive] = [await build(true), await build(false)]
    const pulled = await buildIndex([{ image: compressed, platform: amd64 }])
    for (const [lacks, { root }] of [
      [[], pulled],
      [compressed.layers.map(({ digest }) => digest), archive],
    ] as const) {
      const tags = setUp([
        { image: archive, nodes: ['a', 'b'] },
        { image: pulled, nodes: ['c'], lacks },
      ]).tagsFor(amd64)
      const agreed = { state: 'agreed', digest: root.digest, holders: 3 }
      assert.deepEqual([await tags.find(name), tags.known(name)], [agreed, agreed])
    }
  })

  it('reports a dispute between artifacts that share an empty config', async () => {
    const holding = async (seed: string) => ({
      image: await buildArtifact({ seed, sizes: [10] }),
      nodes: [seed],
    })
    const { tagsFor } = setUp([await holding('a'), await holding('b')])
    assert.equal((await tagsFor(amd64).find(name)).state, 'disputed')
  })

  it('reports a dispute if nodes have different images for this platform', async () => {
    const images = [await imageFor(amd64, 'old'), await imageFor(amd64, 'new'), await imageFor(arm64)]
    const { tagsFor } = setUp(images.map((image, index) => ({ image, nodes: [`node-${index}`] })))
    const found = await tagsFor(amd64).find(name)
    assert.ok(found.state === 'disputed')
    assert.equal(found.sides.length, 2)
  })

  it('under the majority rule, prefers an available image to an index with missing content', async () => {
    const [mine, other] = [await imageFor(amd64), await imageFor(arm64)]
    const fromRegistry = await imageFor(amd64, 'from the registry')
    const index = await buildIndex([
      { image: fromRegistry, platform: amd64 },
      { image: other, platform: arm64 },
    ])
    const { tagsFor } = setUp([
      { image: index, nodes: ['node-2', 'node-3'], lacks: [...fromRegistry.blobs.keys()] },
      { image: mine, nodes: ['node-1'] },
    ])
    assert.equal((await tagsFor(amd64).find(name)).state, 'disputed', 'a registry would decide')
    const found = await tagsFor(amd64).find(name, { majority: true })
    assert.deepEqual(found, { state: 'agreed', digest: mine.root.digest, holders: 1 })
  })

  it('under the majority rule, prefers a complete image to one that lacks a layer', async () => {
    const [broken, complete] = [await imageFor(amd64, 'broken'), await imageFor(amd64)]
    const index = await buildIndex([{ image: broken, platform: amd64 }])
    const { tagsFor } = setUp([
      { image: index, nodes: ['node-2', 'node-3'], lacks: broken.layers.map(({ digest }) => digest) },
      { image: complete, nodes: ['node-1'] },
    ])
    const found = await tagsFor(amd64).find(name, { majority: true })
    assert.deepEqual(found, { state: 'agreed', digest: complete.root.digest, holders: 1 })
  })

  it("lists the parts of the platform's image, up to a manifest that no node serves", async () => {
    const [mine, other] = [await imageFor(amd64), await imageFor(arm64, 'other')]
    const index = await buildIndex([
      { image: mine, platform: amd64 },
      { image: other, platform: arm64 },
    ])
    const tags = setUp([{ image: index, nodes: ['a'], lacks: [...other.blobs.keys()] }]).tagsFor(amd64)
    const { digest } = index.root
    await tags.find(name)
    assert.deepEqual(new Set(await tags.partsOf(name, digest)), new Set([digest, ...mine.blobs.keys()]))
    assert.deepEqual(await tags.partsOf(name, digest, { ...arm64, variant: undefined }), [
      digest,
      other.root.digest,
    ])
  })

  it('resolves content without a platform or an available config on every platform', async () => {
    const artifact = await buildArtifact({ seed: 'chart', sizes: [10] })
    assert.equal(
      (
        await setUp([{ image: artifact, nodes: ['a'] }])
          .tagsFor(amd64)
          .find(name)
      ).state,
      'agreed',
    )
    const signatures = await buildIndex([
      { image: artifact, platform: { os: 'unknown', architecture: 'unknown' } },
    ])
    assert.equal(
      (
        await setUp([{ image: signatures, nodes: ['a'] }])
          .tagsFor(amd64)
          .find(name)
      ).state,
      'agreed',
    )
    const image = await imageFor(arm64)
    const { tagsFor } = setUp([{ image, nodes: ['a'], lacks: [image.config.digest] }])
    assert.equal((await tagsFor(amd64).find(name)).state, 'agreed')
  })

  it('infers the platforms of an index that lists none from its nested images', async () => {
    const inner = await buildIndex([{ image: await imageFor(arm64), platform: arm64 }])
    const outer = await buildIndex([{ image: inner, platform: undefined as never }])
    const { tagsFor } = setUp([{ image: outer, nodes: ['a'] }])
    assert.equal((await tagsFor(arm64).find(name)).state, 'agreed')
    assert.equal((await tagsFor(amd64).find(name)).state, 'foreign')
  })

  it('follows only the entry that containerd selects, down to its manifest', async () => {
    const [mine, other] = [await imageFor(amd64), await imageFor(arm64)]
    const nested = await indexOf([await indexOf([mine, { platform: amd64 }]), { platform: amd64 }])
    const tags = setUp([{ image: nested, nodes: ['a'] }]).tagsFor(amd64)
    assert.deepEqual(new Set(await tags.partsOf(name, nested.root.digest)), new Set(nested.blobs.keys()))
    const { tagsFor } = setUp([{ image: await indexOf([other], [mine]), nodes: ['a'] }])
    assert.equal((await tagsFor(amd64).find(name)).state, 'foreign')
  })

  it('ignores the vote of an unresponsive holder, and queries it again on the next lookup', async () => {
    const mine = await imageFor(amd64)
    const { tagsFor, read } = setUp(
      [
        { image: await imageFor(amd64, 'other'), nodes: ['silent', 'silent'] },
        { image: mine, nodes: ['node-1'] },
      ],
      ['silent'],
    )
    const tags = tagsFor(amd64)
    assert.deepEqual(await tags.find(name), { state: 'agreed', digest: mine.root.digest, holders: 1 })
    const before = read.length
    await tags.find(name)
    assert.equal(read.length, before + 1)
  })

  it('reads each manifest once; until then, synchronous lookups use the catalog alone', async () => {
    const { tagsFor, read } = setUp([{ image: await imageFor(arm64), nodes: ['node-2'] }])
    const tags = tagsFor(amd64)
    assert.equal(tags.known(name).state, 'agreed')
    await Promise.all([tags.find(name), tags.find(name)])
    assert.equal(tags.known(name).state, 'foreign')
    assert.equal(read.length, 2, 'the manifest and its configuration')
  })
})
