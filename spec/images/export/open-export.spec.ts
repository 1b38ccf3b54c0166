import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import type { NodeConfig } from '../../../lib/base/core/config.ts'
import { digestHex } from '../../../lib/base/core/digest.ts'
import { describeError, StarlingError } from '../../../lib/base/core/errors.ts'
import { parseReference } from '../../../lib/base/core/reference.ts'
import { hostPlatform } from '../../../lib/base/system/host-platform.ts'
import { MirrorClient } from '../../../lib/images/copies/mirror-client.ts'
import { openExport } from '../../../lib/images/export/open-export.ts'
import { fakeMirror } from '../../support/fake-mirror.ts'
import { layoutConfig } from '../../support/fixtures.ts'
import { buildImage, without } from '../../support/oci-image.ts'

const name = 'r.test/team/app:1'
const stored = await buildImage({ seed: 'stored', layers: [{ sizeBytes: 10 }] })
const derived = await buildImage({ seed: 'derived', base: stored, layers: [{ sizeBytes: 20 }] })
const layer = stored.layers[0]?.digest ?? assert.fail()

/** Reads every blob, and returns the exported digest. */
async function exportFrom(config: NodeConfig) {
  const request = { references: [parseReference(name)], pod: undefined, platform: hostPlatform() }
  await using opened = await openExport(config, request)
  const { root, blobs, read } = opened.images[0] ?? assert.fail()
  for (const blob of blobs) await Array.fromAsync(read(blob))
  return root.digest
}

for (const [title, storedName, served] of [
  ['another repository', 'r.test/bank/app:1', stored],
  ['another registry', 'other.test/team/app:1', stored],
  ['another build of the tag', name, derived],
] as const)
  it(`does not take a layer that the mirror refuses from ${title} in the store`, async (t) => {
    const config = await layoutConfig(t, [{ name: storedName, image: stored }])
    fakeMirror(t, without(served, [layer]))
    await assert.rejects(exportFrom(config), { code: 'NOT_FOUND' })
  })

it('reads a build from the store if the node holds it under any tag of the repository', async (t) => {
  const config = await layoutConfig(t, [
    { name: 'r.test/team/app:2', image: stored },
    { name: 'r.test/other:1', image: derived },
  ])
  const downloaded = fakeMirror(t, stored)
  assert.equal(await exportFrom(config), stored.root.digest)
  assert.deepEqual(downloaded, [])
})

for (const [title, served, expected] of [
  ["the cluster's build of a tag", derived, derived],
  ['its own build if the mirror does not resolve the tag', undefined, stored],
] as const)
  it(`exports ${title}`, async (t) => {
    fakeMirror(t, served)
    assert.equal(await exportFrom(await layoutConfig(t, [{ name, image: stored }])), expected.root.digest)
  })

it('exports a foreign image only if the mirror resolves its tag for a pull', async (t) => {
  const image = await buildImage({
    seed: 'foreign',
    layers: [],
    platform: { os: 'linux', architecture: 's390x' },
  })
  const config = await layoutConfig(t, [{ name, image }])
  fakeMirror(t, undefined)
  await assert.rejects(exportFrom(config), { code: 'NOT_FOUND' })
  fakeMirror(t, image)
  assert.equal(await exportFrom(config), image.root.digest)
  const platform = { os: 'linux', architecture: 'riscv64', variant: undefined }
  await assert.rejects(openExport(config, { references: [parseReference(name)], pod: undefined, platform }), {
    code: 'NOT_FOUND',
  })
})

it('does not substitute another tag for one that is unknown', async (t) => {
  const config = await layoutConfig(t, [{ name: 'r.test/team/app:2', image: stored }])
  fakeMirror(t, undefined)
  await assert.rejects(exportFrom(config), { code: 'NOT_FOUND' })
})

it('fails if a stored layer is corrupt', async (t) => {
  const config = await layoutConfig(t, [{ name, image: stored }])
  assert.ok(config.store.type === 'oci-layout')
  await writeFile(join(config.store.path, 'blobs', 'sha256', digestHex(layer)), 'corrupt')
  fakeMirror(t, undefined)
  await assert.rejects(exportFrom(config), { code: 'STORE_INVALID' })
})

it('names every unavailable image, and omits them only on request', async (t) => {
  const config = await layoutConfig(t, [{ name, image: stored }])
  fakeMirror(t, undefined)
  const references = ['r.test/a:1', name, 'r.test/b:1'].map(parseReference)
  const request = { references, pod: undefined, platform: hostPlatform() }
  await assert.rejects(openExport(config, request), (error) => /a:1.*b:1/s.test(describeError(error)))
  await using opened = await openExport(config, { ...request, skipsMissing: true })
  assert.deepEqual([opened.images.map((image) => image.name), opened.missing.length], [[name], 2])
  await assert.rejects(
    openExport(config, { ...request, references: references.slice(2), skipsMissing: true }),
    { code: 'NOT_FOUND' },
  )
})

it('does not skip an image whose availability is unknown', async (t) => {
  const config = await layoutConfig(t, [{ name, image: stored }])
  t.mock.method(MirrorClient, 'open', () =>
    Promise.reject(new StarlingError('PEER_UNREACHABLE', 'no mirror')),
  )
  const references = [name, 'r.test/a:1'].map(parseReference)
  await assert.rejects(
    openExport(config, { references, pod: undefined, platform: hostPlatform(), skipsMissing: true }),
    { code: 'PEER_UNREACHABLE' },
  )
})

it("refuses to guess a pod's images without containerd", async (t) => {
  const request = { references: [], pod: { namespace: 'starling', name: 'pod' }, platform: hostPlatform() }
  await assert.rejects(openExport(await layoutConfig(t, []), request), { code: 'USAGE' })
})
