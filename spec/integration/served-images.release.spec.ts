// The reports and the export must agree with a pull in an outage.

import assert from 'node:assert/strict'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { ExplainView } from '../../lib/base/core/activity-view.ts'
import type { DrainView, ImageView } from '../../lib/base/core/ops-view.ts'
import { eventually } from '../support/eventually.ts'
import { embedded, indexOf } from '../support/index-shapes.ts'
import { buildImage, bytesBlob, hostPlatform, type TestImage } from '../support/oci-image.ts'
import { runToEnd } from '../support/processes.ts'
import { starlingBin } from '../support/starling-program.ts'
import { pullSecret } from '../support/upstream-registry.ts'
import { digestOnDisk, registry, skipLab, waitHolders, wrongBlobs } from './containerd-lab.ts'
import { runBriefly, startKeepLab, waitKept } from './keep-lab.ts'
import { pull, startTokenRegistry } from './private-lab.ts'

const bin = starlingBin
const waiting = { timeoutMs: 20_000, intervalMs: 200 }
const layers = [{ sizeBytes: 10_000 }]
const platform = hostPlatform()

describe('the images that a cluster can serve', { skip: skipLab }, () => {
  const undo = new AsyncDisposableStack()
  let lab: Awaited<ReturnType<typeof startKeepLab>>
  let status: number | undefined

  before(async () => {
    lab = await startKeepLab(undo, { bin, nodes: 2 })
    const front = undo.use(await startTokenRegistry(lab, { intercept: async () => status }))
    for (const { starling } of lab.nodes) lab.proxy.redirect(starling.name, front.host)
  })
  after(() => undo.disposeAsync())

  function outage(): Disposable {
    status = 503
    return { [Symbol.dispose]: () => (status = undefined) }
  }

  /** The first node pulls the image. Only the repositories in `open/` are public. */
  async function provide(target: string, image: TestImage): Promise<string> {
    const name = `${registry}/${target}`
    await lab.push(target, image)
    await pull(lab.node(0), name, pullSecret)
    await waitHolders(lab.node(1).starling, name, ['node-1'])
    return name
  }

  const explain = (name: string) => lab.node(1).starling.ops<ExplainView>(`explain/${name}`)
  const expectPromise = (name: string, pullable: boolean) =>
    eventually(async () => {
      const images = await lab.node(1).starling.ops<ImageView[]>('images')
      assert.equal(images.find(({ reference }) => reference === name)?.withoutRegistry?.pullable, pullable)
      return true
    }, waiting)

  it('drain-check reports a tag whose image another node has only by digest, and copies it', async () => {
    const image = await buildImage({ seed: 'tagged', layers })
    const name = await provide('open/tagged:1', image)
    const { starling, containerd } = lab.node(1)
    await pull(lab.node(1), `${registry}/open/tagged@${image.root.digest}`)
    const view = await eventually(async () => {
      const one = await starling.ops<DrainView>('drain-check/node-1')
      return one.onlyThereCount === 0 ? one : undefined
    }, waiting)
    assert.deepEqual([view.code, view.images], ['something-lost', [name]])
    assert.equal((await starling.cli('drain-check', 'node-1')).code, 1)

    using _ = outage()
    const options = ['--authority', join(lab.cluster.trustDir, 'ca'), '--max-disk', '100']
    const copied = await starling.cli('drain-check', 'node-1', '--copy', ...options)
    assert.equal(copied.code, 0, copied.stdout + copied.stderr)
    assert.ok((await containerd.ctr('images', 'ls', '-q')).split('\n').includes(name))
  })

  it('an index that embeds its manifest is promised, and starts in an outage', async () => {
    const own = await buildImage({ seed: 'embedded', layers })
    const index = await indexOf([own, { platform, ...(await embedded(own)) }])
    const name = await provide('open/embedded:1', index)
    await expectPromise(name, true)
    using _ = outage()
    assert.equal((await explain(name)).outcome, 'cluster')
    await pull(lab.node(1), name)
    assert.deepEqual(await wrongBlobs(lab.node(1).containerd, index), [])
  })

  it('an embedded manifest with an external URL is neither promised nor served by a peer', async () => {
    const own = await buildImage({ seed: 'external', layers })
    // Containerd uses only HTTP and HTTPS, so it takes this layer from the registry.
    const listed = own.layers.map((layer) => ({ ...layer, urls: ['none://nowhere'] }))
    const { mediaType } = own.root
    const document = { schemaVersion: 2, mediaType, config: own.config, layers: listed }
    const blob = await bytesBlob(mediaType, Buffer.from(JSON.stringify(document)))
    const inner = { root: blob.descriptor, blobs: new Map(own.blobs).set(blob.descriptor.digest, blob) }
    const index = await indexOf([inner, { platform, ...(await embedded(inner)) }])
    const name = await provide('open/external:1', index)
    await expectPromise(name, false)
    using _ = outage()
    await assert.rejects(pull(lab.node(1), name))
    assert.equal(await digestOnDisk(lab.node(1).containerd, index.root.digest), undefined)
    assert.equal((await explain(name)).outcome, 'fails')
  })

  it('a public index that embeds a private manifest opens none of its blobs', async () => {
    const secret = await buildImage({ seed: 'secret', layers })
    await provide('team/secret:1', secret)
    const own = await buildImage({ seed: 'cover', layers })
    const other = { os: 'linux', architecture: 's390x' }
    const index = await indexOf(
      [own, { platform }],
      [secret, { platform: other, ...(await embedded(secret)) }],
    )
    const blobs = new Map([...index.blobs].filter(([digest]) => !secret.blobs.has(digest)))
    const name = await provide('open/cover:1', { root: index.root, blobs })
    using _ = outage()
    await pull(lab.node(1), name)
    const { starling, containerd } = lab.node(1)
    const hosts = ['--hosts-dir', join(starling.dir, 'certs.d')]
    await assert.rejects(containerd.ctr('content', 'fetch', ...hosts, '--platform', 'linux/s390x', name))
    for (const { digest } of [secret.config, ...secret.layers]) {
      assert.equal(await digestOnDisk(containerd, digest), undefined)
      assert.equal((await starling.fetch(`/v2/open/cover/blobs/${digest}?ns=${registry}`)).status, 404)
    }
  })

  it('export --in-use includes WebAssembly, an emulated image and an embedded manifest', async () => {
    const own = await buildImage({ seed: 'exported', layers })
    const images = {
      wasm: await buildImage({ seed: 'wasm', layers, platform: { os: 'wasip1', architecture: 'wasm' } }),
      emulated: await buildImage({
        seed: 'emulated',
        layers,
        platform: { os: 'linux', architecture: 's390x' },
      }),
      embedding: await indexOf([own, { platform, ...(await embedded(own)) }]),
    }
    for (const [repository, image] of Object.entries(images))
      await runBriefly(lab.node(0), await provide(`open/${repository}:1`, image))
    const { starling, containerd } = lab.node(1)
    for (const image of Object.values(images)) await waitKept(starling, image, 2)
    const { images: lost } = await starling.ops<DrainView>('drain-check/node-1')
    assert.deepEqual(
      lost.filter((name) => /wasm|emulated|embedding/.test(name)),
      [],
      'a kept copy has the tag',
    )

    using _ = outage()
    const file = join(starling.dir, 'used.tar')
    const options = ['--in-use', '--output', file, '--config', starling.configFile]
    const exported = await runToEnd(process.execPath, [bin, 'export', ...options], { timeoutMs: 60_000 })
    assert.equal(exported.code, 0, exported.stderr)
    assert.match(exported.stderr, /open\/wasm:1 .* wasip1\/wasm /)
    const restored = ['--namespace', 'restored']
    await containerd.ctr(...restored, 'images', 'import', '--no-unpack', '--all-platforms', file)
    const stored = (await containerd.ctr(...restored, 'content', 'ls', '-q')).split('\n')
    for (const [repository, { blobs }] of Object.entries(images)) {
      assert.deepEqual(
        [...blobs.keys()].filter((digest) => !stored.includes(digest)),
        [],
        repository,
      )
      await expectPromise(`${registry}/open/${repository}:1`, true)
      await pull(lab.node(1), `${registry}/open/${repository}:1`)
    }
  })
})
