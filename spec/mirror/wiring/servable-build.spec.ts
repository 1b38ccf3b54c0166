import assert from 'node:assert/strict'
import { it } from 'node:test'
import { needsRegistry } from '../../../lib/base/archive/embedded-data.ts'
import type { Digest } from '../../../lib/base/core/digest.ts'
import type { BlobPlace } from '../../../lib/mirror/wiring/manifest-reader.ts'
import { type ServingNetwork, servableBuild } from '../../../lib/mirror/wiring/servable-build.ts'
import { fakeCatalog, fakeMember, fakeMembership } from '../../support/fake-cluster.ts'
import { bytesOf, embedded, indexOf } from '../../support/index-shapes.ts'
import { buildImage, hostPlatform, manifestBlob, type TestImage, without } from '../../support/oci-image.ts'

const platform = hostPlatform()
const layers = [{ sizeBytes: 10 }]
const image = await buildImage({ seed: 'a', layers })
const foreign = await buildImage({ seed: 'a', layers, platform: { os: 'linux', architecture: 's390x' } })
const layer = image.layers[0] ?? assert.fail()
const [self, peer] = [fakeMember('self', { self: true }), fakeMember('peer')]

/** One node holds the image's blobs. This node may serve none of its own under the name. */
function check({ root, blobs }: TestImage, { holder = peer, isQuarantined = false } = {}) {
  const holders = Object.fromEntries(blobs.keys().map((digest) => [`r.test ${digest}`, [holder]]))
  async function read({ digest, isRemote }: BlobPlace) {
    const blob = holder === self && isRemote ? undefined : blobs.get(digest)
    return blob && bytesOf(blob)
  }
  const network = {
    catalog: fakeCatalog({ registries: ['r.test'], holders }),
    membership: fakeMembership([self, peer]),
    manifests: { read },
    quarantine: { has: () => isQuarantined, size: () => Number(isQuarantined) },
    imageAccess: { requests: { canServe: () => false, guards: () => true } },
  } as unknown as ServingNetwork
  return servableBuild({ registry: 'r.test', repository: 'app', digest: root.digest }, network)
}

const index = await indexOf([image, { platform }])
const external = await manifestBlob({
  config: image.config,
  layers: [{ ...layer, urls: ['https://a.test'] }],
})
const linking = {
  root: external.descriptor,
  blobs: new Map(image.blobs).set(external.descriptor.digest, external),
}
const corrupt = await indexOf([image, { platform, data: Buffer.alloc(image.root.size).toString('base64') }])
const embedding = async (inner: TestImage) =>
  without(await indexOf([inner, { platform, ...(await embedded(inner)) }]), [inner.root.digest])

const cases: readonly [string, TestImage, string | undefined, Digest[]?][] = [
  ['a complete index', index, undefined],
  ['a foreign manifest without an index', foreign, undefined],
  ['an embedded manifest that no node holds', await embedding(image), undefined],
  ['a lost layer', without(index, [layer.digest]), 'incomplete', [layer.digest]],
  ['a lost manifest', without(index, [image.root.digest]), 'unserved', [image.root.digest]],
  ['a lost root', without(index, [index.root.digest]), 'unserved'],
  ['a foreign entry without a platform, before a native one', await indexOf([foreign], [image]), 'rejected'],
  [
    'an unsupported entry, before a native one',
    await indexOf([image, { mediaType: 'text/xml' }], [image]),
    'rejected',
  ],
  [
    'embedded data of another size, which containerd ignores',
    await indexOf([image, { platform, data: 'e30=' }]),
    undefined,
  ],
  ['corrupt embedded data', corrupt, 'rejected'],
  ['an external URL', linking, 'needs-registry'],
  ['an external URL in an embedded manifest', await embedding(linking), 'needs-registry'],
]
for (const [title, held, code, missing = []] of cases)
  it(`finds ${code ?? 'no obstacle'} for ${title}`, async () => {
    const found = await check(held)
    assert.deepEqual([found.obstacle?.code, found.missing], [code, missing])
  })

it('counts no holder in quarantine', async () => {
  const { missing } = await check(index, { isQuarantined: true })
  assert.deepEqual(new Set(missing), new Set(index.blobs.keys()))
})

it('lists the parts of a local copy that may not be served under the name, but does not promise it', async () => {
  const { parts, obstacle } = await check(index, { holder: self })
  assert.deepEqual([parts.length, obstacle?.code], [index.blobs.size, 'unserved'])
})

it('lets a peer serve embedded data only if it matches its digest', async () => {
  const refused = async ({ root, blobs }: TestImage) =>
    needsRegistry(await bytesOf(blobs.get(root.digest) ?? assert.fail()))
  assert.deepEqual([await refused(await embedding(image)), await refused(corrupt)], [false, true])
})
