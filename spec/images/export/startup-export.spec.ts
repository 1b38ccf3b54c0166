import assert from 'node:assert/strict'
import { join } from 'node:path'
import { it, type TestContext } from 'node:test'
import type * as startupImages from '../../../lib/adapters/kubernetes/startup-images.ts'
import type { NodeConfig } from '../../../lib/base/core/config.ts'
import { parseReference } from '../../../lib/base/core/reference.ts'
import { hostPlatform } from '../../../lib/base/system/host-platform.ts'
import type * as storeContent from '../../../lib/images/copies/store-content.ts'
import type * as writers from '../../../lib/images/copies/writer.ts'
import type { ExportRequest } from '../../../lib/images/export/open-export.ts'
import { fakeMirror } from '../../support/fake-mirror.ts'
import { layoutConfig } from '../../support/fixtures.ts'
import { buildImage } from '../../support/oci-image.ts'
import { replaceModule } from '../../support/replace-module.ts'

// An image layout takes the place of containerd's store.
let layout: NodeConfig
let startup: startupImages.StartupImages
await replaceModule<typeof startupImages>('lib/adapters/kubernetes/startup-images.ts', (real) => ({
  ...real,
  readStartupImages: async () => startup,
}))
await replaceModule<typeof writers>('lib/images/copies/writer.ts', (real) => ({
  ...real,
  withWriter: (_, work) => real.withWriter(layout.store, work),
}))
await replaceModule<typeof storeContent>('lib/images/copies/store-content.ts', (real) => ({
  ...real,
  openStoreReader: () => real.openStoreReader(layout.store),
}))
const { openExport } = await import('../../../lib/images/export/open-export.ts')

const [name, absent] = ['r.test/starling:1', 'r.test/pause:1']
const layers = [{ sizeBytes: 10 }]
const own = await buildImage({ seed: 'own', layers })
const newer = await buildImage({ seed: 'newer', layers })
const request = { references: [], pod: { namespace: 'starling', name: 'pod' }, platform: hostPlatform() }

async function exportedDigests(
  t: TestContext,
  ofPod: Partial<typeof startup>,
  more: Partial<ExportRequest> = {},
) {
  layout = await layoutConfig(t, [{ name, image: own }])
  startup = { names: [name], unknown: [], ...ofPod }
  const store = { type: 'containerd', socket: join(layout.dataDir, 'unused.sock') } as NodeConfig['store']
  await using opened = await openExport({ ...layout, store }, { ...request, ...more })
  return [...opened.images, ...opened.network].map(({ root }) => root.digest)
}

it("exports the build that has started the pod, although the cluster's tag has moved", async (t) => {
  fakeMirror(t, newer)
  assert.deepEqual(await exportedDigests(t, {}), [own.root.digest])
})

it("exports the cluster's build if the node lacks the name", async (t) => {
  fakeMirror(t, newer)
  assert.deepEqual(await exportedDigests(t, { names: [absent] }), [newer.root.digest])
})

it("exports the cluster's build for another platform", async (t) => {
  const platform = { os: 'linux', architecture: 's390x', variant: undefined }
  const foreign = await buildImage({ seed: 'foreign', layers, platform })
  fakeMirror(t, foreign)
  assert.deepEqual(await exportedDigests(t, {}, { platform }), [foreign.root.digest])
})

it('never skips an image that a new node needs', async (t) => {
  fakeMirror(t, undefined)
  const skipping = { references: [parseReference(absent)], skipsMissing: true }
  assert.deepEqual(await exportedDigests(t, {}, skipping), [own.root.digest])
  for (const ofPod of [{ names: [name, absent] }, { unknown: ['POD'] }])
    await assert.rejects(exportedDigests(t, ofPod, skipping), { code: 'NOT_FOUND' })
})

it("exports a network image once, in the node's own build", async (t) => {
  fakeMirror(t, newer)
  for (const names of [[], [name]])
    assert.deepEqual(await exportedDigests(t, { names }, { network: [name] }), [own.root.digest])
})

it('succeeds without a network image that no node can serve', async (t) => {
  fakeMirror(t, undefined)
  assert.deepEqual(await exportedDigests(t, {}, { network: [absent] }), [own.root.digest])
})
