import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import type { Digest } from '../../lib/base/core/digest.ts'
import type { ClusterNode } from '../support/cluster/node-process.ts'
import { putImage } from '../support/cluster/put-image.ts'
import { type Cluster, createCluster } from '../support/cluster.ts'
import { buildImage, type PlatformImage } from '../support/oci-image.ts'
import { waitHolders } from './containerd-lab.ts'

/** Only `guarded` has a private repository. */
const [open, guarded] = ['open.test', 'guarded.test']

describe('content under the name of another registry', () => {
  let cluster: Cluster
  let holder: ClusterNode
  let client: ClusterNode

  before(async () => {
    cluster = await createCluster({
      nodes: 3,
      mirrors: [open, guarded],
      configure: (config, { index }) => ({
        ...config,
        excludeReferences: ['/team/excluded:'],
        ...(index < 2 && { private: [`${guarded}/team/app`] }),
      }),
    })
    ;[holder, client] = cluster.nodes as [ClusterNode, ClusterNode]
    await cluster.waitWhole()
  })
  after(() => cluster?.dispose())

  /** Stores an image, and waits until every node knows of it. An excluded image is followed by a marker. */
  async function put(node: ClusterNode, name: string): Promise<PlatformImage> {
    const image = await buildImage({ seed: `${node.name} ${name}`, layers: [{ sizeBytes: 2000 }] })
    await putImage(node, name, image)
    const marker = `${name.split('/')[0]}/marker:${image.root.digest.slice(7)}`
    await putImage(node, marker, await buildImage({ seed: marker, layers: [] }))
    for (const other of cluster.nodes) await waitHolders(other, marker, [node.name])
    return image
  }

  /** The distinct statuses of HEAD and GET requests for an image's manifest, config and layer. */
  async function statuses(node: ClusterNode, name: string, image: PlatformImage): Promise<number[]> {
    const [registry, ...path] = name.split('/')
    const parts: [string, Digest][] = [...image.blobs.keys()].map((digest) => ['blobs', digest])
    const found = new Set<number>()
    for (const [kind, digest] of [['manifests', image.root.digest], ...parts]) {
      const url = `/v2/${path.join('/')}/${kind}/${digest}?ns=${registry}`
      for (const method of ['HEAD', 'GET'] as const) found.add((await node.fetch(url, { method })).status)
    }
    return [...found].sort()
  }

  it('public content is served in both directions, by a peer or by the local store', async () => {
    for (const [from, to] of [
      [open, guarded],
      [guarded, open],
    ]) {
      const image = await put(holder, `${from}/team/public:1`)
      for (const node of [client, holder]) assert.deepEqual(await statuses(node, `${to}/other`, image), [200])
    }
  })

  it('a private repository can use a public layer of another registry', async () => {
    const { layers } = await put(holder, `${open}/team/base:1`)
    assert.equal((await client.fetch(`/v2/team/app/blobs/${layers[0]?.digest}?ns=${guarded}`)).status, 200)
  })

  it('private content is refused under every other name, even after an authorized pull has filled the caches', async () => {
    const image = await put(holder, `${guarded}/team/app:1`)
    const { digest } = image.root
    for (const node of [client, holder])
      assert.equal((await node.fetch(`/v2/team/app/manifests/${digest}?ns=${guarded}`)).status, 200)
    for (const name of [`${open}/team/app`, `${open}/team/public`, `${guarded}/team/public`]) {
      for (const node of cluster.nodes)
        assert.deepEqual(await statuses(node, name, image), [404], `${name} on ${node.name}`)
    }
  })

  it('excluded content is refused under the other registry, in both directions', async () => {
    for (const [from, to] of [
      [open, guarded],
      [guarded, open],
    ]) {
      const image = await put(holder, `${from}/team/excluded:1`)
      for (const node of cluster.nodes) assert.deepEqual(await statuses(node, `${to}/other`, image), [404])
    }
  })
})
