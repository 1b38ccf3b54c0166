import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { podObject } from '../images/prefetch/pods.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { installedSettings, managedHosts } from '../support/installed.ts'
import { buildImage, type PlatformImage } from '../support/oci-image.ts'
import { registry } from './containerd-lab.ts'
import { waiting } from './keep-lab.ts'
import { type PrefetchLab, skipPrefetch, startPrefetchLab } from './prefetch-lab.ts'
import { outlook } from './private-nodes.ts'

const [open, closed] = ['anonymous/web:1', 'team/shop:1']
const nameOf = (target: string) => `${registry}/${target}`

describe('a node that has never had a peer, restarted in an outage', { skip: skipPrefetch }, () => {
  const undo = new AsyncDisposableStack()
  const images = new Map<string, PlatformImage>()
  let lab: PrefetchLab

  before(async () => {
    lab = await startPrefetchLab(undo, {
      nodes: 1,
      mirrors: [registry],
      configure: (config) => ({ ...config, ...installedSettings, ...managedHosts }),
    })
    const { starling, containerd } = lab.node(0)
    for (const seed of [open, closed]) {
      const image = await buildImage({ seed, layers: [{ sizeBytes: 100 }], entrypoint: ['/none'] })
      images.set(seed, image)
      await lab.push(seed, image)
    }
    await lab.runPod(0, { images: [open, closed].map(nameOf), revision: '1', pullSecret: 'pull' })
    await eventually(async () => (await starling.metric('starling_kept_copies')) === 2, waiting)
    await eventually(async () => (await outlook(lab.node(0), nameOf(open))) === 'public', waiting)
    await lab.runPod(0, { images: [], revision: '2' })
    using cri = openCri(containerd.socket)
    for (const { config } of images.values()) await cri.removeImage(config.digest)
    await Promise.all([lab.upstream.stop(), starling.stop()])
    await starling.start()
  })
  after(() => undo.disposeAsync())

  async function pullFor(namespace: string, target: string, hasSecret = true): Promise<string> {
    const pod = podObject({
      name: 'waiting',
      namespace,
      images: [nameOf(target)],
      revision: '3',
      createdMs: 0,
      pullSecret: 'pull',
    })
    lab.apis[0]?.pods.set('waiting', { ...pod, status: { containerStatuses: [] } })
    using cri = openCri(lab.node(0).containerd.socket)
    return await cri.pull(nameOf(target), hasSecret ? lab.node(0).pullSecret : undefined)
  }

  it('serves its kept public image to any namespace', async () => {
    assert.equal(await pullFor('other', open), images.get(open)?.config.digest)
  })

  it('serves its kept private image only to the namespace that has run it, while its secret exists', async () => {
    await eventually(async () => (await outlook(lab.node(0), nameOf(closed))) === 'namespaces', {
      timeoutMs: 30_000,
    })
    await assert.rejects(pullFor('other', closed))
    await assert.rejects(pullFor('default', closed, false))
    assert.equal(await pullFor('default', closed), images.get(closed)?.config.digest)
  })
})
