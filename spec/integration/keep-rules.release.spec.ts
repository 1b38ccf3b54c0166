import assert from 'node:assert/strict'
import { it } from 'node:test'
import { mountDisk } from '../robustness/disk.ts'
import { createJoinedNodes, firstToken } from '../support/cluster/joined-nodes.ts'
import { putImage } from '../support/cluster/put-image.ts'
import { elapse } from '../support/elapse.ts'
import { eventually } from '../support/eventually.ts'
import { buildImage } from '../support/oci-image.ts'
import { skipWithout } from '../support/requirements.ts'
import { registry, skipLab } from './containerd-lab.ts'
import { collectImages, fillTo, keptObjects, startKeepLab, waiting, waitKept } from './keep-lab.ts'
import { pull } from './private-lab.ts'

it("a server's keep rules copy an agent's import, which stays one, also in image layouts", {
  skip: skipWithout('root'),
}, async () => {
  await using cluster = await createJoinedNodes()
  await using undo = new AsyncDisposableStack()
  await mountDisk(cluster.dir, undo)
  const config = {
    'embedded-registry': true,
    private: 'credentials',
    keep: [{ images: 'registry.test/app', copies: 2 }],
  }
  const server = await cluster.add('server', { role: 'server', config })
  await server.start()
  const agent = await cluster.add('agent', {
    config: { private: 'credentials' },
    through: { server, token: await firstToken(server, 'node') },
  })
  await agent.start()
  const image = await buildImage({ seed: 'ruled', layers: [{ sizeBytes: 1000 }] })
  await putImage(agent, 'registry.test/app:1', image)
  assert.deepEqual(await waitKept(server, image, 2), ['agent', 'server'])
  await agent.stop()
  const statusOf = async (path: string) => (await server.fetch(`/v2/app/${path}?ns=registry.test`)).status
  await eventually(async () => (await statusOf('manifests/1')) === 200, waiting)
  for (const { digest } of [image.config, ...image.layers])
    assert.equal(await statusOf(`blobs/${digest}`), 200)
})

it("a rule's last copy stays at 91 % with evictionPercent 95, although keepUsed is off", {
  skip: skipLab,
}, async () => {
  await using undo = new AsyncDisposableStack()
  const settings = { keep: [{ images: registry, copies: 1 }], keepUsed: { evictionPercent: 95 } }
  const lab = await startKeepLab(undo, {
    nodes: 1,
    diskBytes: 2 ** 27,
    configure: (config) => ({ ...config, ...settings }),
  })
  const node = lab.node(0)
  const image = await buildImage({ seed: 'last', layers: [{ sizeBytes: 1_000_000 }] })
  await lab.push('app:1', image)
  await pull(node, `${registry}/app:1`)
  await waitKept(node.starling, image, 1)
  await collectImages(node)
  {
    await using _ = await fillTo(lab.diskOf(0), 91)
    await elapse(20_000, 'ten checks of the disk')
    assert.ok((await keptObjects(node)).includes(image.root.digest))
  }
  await using _ = await fillTo(lab.diskOf(0), 98)
  await eventually(async () => !(await keptObjects(node)).includes(image.root.digest), waiting)
})
