import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { it, type TestContext } from 'node:test'
import { ContainerdClient } from '../../../lib/adapters/stores/containerd/client.ts'
import { ContainerdCopies } from '../../../lib/adapters/stores/containerd/kept-copies.ts'
import { pinnedLabels } from '../../../lib/base/core/image-labels.ts'
import type { Labels } from '../../../lib/base/core/image-writer.ts'
import { keptLabels, keptName, keptNamespace } from '../../../lib/base/core/kept-image.ts'
import { findHoldings, removeImage } from '../../../lib/images/import/remove.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'
import { configWith, keptCopy } from '../../support/fixtures.ts'
import { tempFolder } from '../../support/temp-folder.ts'

const name = 'r.test/team/app:1'
const copy = keptCopy()
const image = (labels: Labels = {}, as = name, digest = copy.digest) => ({
  name: as,
  labels,
  target: { digest },
})

/** A containerd with these images in each namespace. Only the content of the namespace `built` has no source label. */
async function fakeContainerd(
  t: TestContext,
  namespaces: readonly string[],
  images: Record<string, readonly object[]>,
) {
  const folder = await tempFolder('remove')
  const socket = join(folder.path, 'containerd.sock')
  const server = createServer((connection) => connection.destroy()).listen(socket)
  t.after(() => server[Symbol.asyncDispose]().then(() => folder[Symbol.asyncDispose]()))
  await once(server, 'listening')
  const deleted: string[] = []
  const client = ContainerdClient.prototype
  t.mock.method(client, 'images', async (namespace: string) => images[namespace] ?? [])
  t.mock.method(client, 'read', () => Object.assign(Readable.from([]), { cancel() {} }))
  t.mock.method(client, 'contentInfo', async (namespace: string) => ({
    labels: namespace === 'built' ? {} : { 'containerd.io/distribution.source.r.test': 'team/app' },
  }))
  t.mock.method(client, 'change', async (method: string, request: { name?: string }, namespace: string) => {
    if (method === 'imageDelete') deleted.push(`${namespace} ${request.name}`)
  })
  return {
    deleted,
    config: configWith({ dataDir: folder.path, store: { type: 'containerd', socket, namespaces } }),
  }
}

it('deletes an image in every shared namespace and in no other, and releases only its own kept copy', async (t) => {
  const copies = [copy, keptCopy({ digest: fakeDigest('other') })].map((one) =>
    image(keptLabels(one), keptName(one), one.digest),
  )
  const { config, deleted } = await fakeContainerd(t, ['k8s.io', 'moby'], {
    'k8s.io': [image()],
    moby: [image()],
    unshared: [image()],
    [keptNamespace]: [image(keptLabels(copy)), ...copies],
  })
  const release = t.mock.method(ContainerdCopies.prototype, 'release', async () => {})
  await removeImage(config, name)
  assert.deepEqual(deleted.sort(), [
    `k8s.io ${name}`,
    `moby ${name}`,
    `${keptNamespace} ${name}`,
    `${keptNamespace} ${keptName(copy)}`,
  ])
  assert.deepEqual(
    release.mock.calls.flatMap((call) => call.arguments[0]),
    [copy],
  )
})

it('reports each image that no registry is known to have, because its removal is final', async (t) => {
  const images = {
    pulled: [image()],
    built: [image()],
    archive: [image(pinnedLabels('app.tar'))],
    preloaded: [image({ 'io.cattle.k3s.pinned': 'pinned' })],
  }
  const { config } = await fakeContainerd(t, Object.keys(images), images)
  assert.deepEqual(
    (await findHoldings(config, name)).map(({ isImport }) => isImport),
    [false, true, true, true],
  )
})
