import assert from 'node:assert/strict'
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { createContainerdStore } from '../../../../lib/adapters/stores/containerd/store.ts'
import { containerdAvailable, containerdVersion, startContainerd } from '../../../support/containerd.ts'
import { buildImage } from '../../../support/oci-image.ts'
import { startScriptedRegistry } from '../../../support/scripted-registry.ts'
import { quietPorts, Recording } from '../../../support/store-testing.ts'

describe('an image that containerd pulls', { skip: containerdAvailable() ?? false }, () => {
  it('is reported as blobs labelled with the registry host, followed by its name', async () => {
    const dir = await mkdtemp(join(tmpdir(), 'starling-cd-'))
    const certsDir = join(dir, 'certs.d')
    const image = await buildImage({
      seed: 'pulled',
      layers: [{ sizeBytes: 2_000_000 }, { sizeBytes: 1000, gzip: true }],
    })
    await using registry = await startScriptedRegistry('upstream', image)
    for (const host of ['registry.test:5000', 'docker.io']) {
      await mkdir(join(certsDir, host), { recursive: true })
      await writeFile(
        join(certsDir, host, 'hosts.toml'),
        `server = "${registry.url}"\n[host."${registry.url}"]\ncapabilities = ["pull", "resolve"]\n`,
      )
    }
    const containerd = await startContainerd({ dir, certsDir })
    const store = createContainerdStore({
      socket: containerd.socket,
      namespaces: ['k8s.io'],
      ...quietPorts(),
    })
    try {
      const told = await Recording.of(store)
      await containerd.pull('registry.test:5000/team/app:1')
      await told.holds('registry.test:5000/team/app:1', image)
      assert.deepEqual(told.view.blobs.get(image.root.digest)?.sources, ['registry.test'])
      assert.ok(told.view.blobs.get(image.root.digest)?.children?.includes(image.layers[0]!.digest))
      await containerd.pull('docker.io/library/app:1')
      await told.holds('docker.io/library/app:1', image)
      await store.audit()
      // Containerd skips layers that are already unpacked, so only the manifest is certain to get the second label.
      assert.deepEqual(told.view.blobs.get(image.root.digest)?.sources, ['docker.io', 'registry.test'])
      for (const { digest } of image.layers)
        assert.ok(told.view.blobs.get(digest)?.sources.includes('registry.test'))
      assert.equal(store.status().version?.includes((await containerdVersion()).join('.')), true)
    } finally {
      await store.stop()
      await containerd.stop()
      await rm(dir, { recursive: true })
    }
  })
})
