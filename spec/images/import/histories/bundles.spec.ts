import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { refuseBundled } from '../../../../lib/images/import/desired/bundles.ts'
import { seededRng } from '../../../sim/random.ts'
import { bundleFile, type Distribution } from './distribution.ts'
import { SimulatedCluster } from './simulated-cluster.ts'
import type { SimulatedNode } from './simulated-node.ts'

const name = 'r.test/app:1'
const problemsOn = (node: SimulatedNode) => node.problems().map(({ code, pods }) => [code, pods])
const outdated = [['CONTAINER_OUTDATED', [{ namespace: 'shop', name: 'app' }]]]

/** The second node has a bundle of the tag. */
function scene(kind: Distribution['kind']) {
  const cluster = new SimulatedCluster(['amd64', 'amd64', 'arm64'], seededRng(1))
  const [a, b] = cluster.nodes as [SimulatedNode, SimulatedNode]
  b.distribution.kind = kind
  const bundled = cluster.createImage(b, 'amd64')
  b.distribution.add(b.store, name, bundled)
  const isAccepted = async (...options: [] | Parameters<typeof cluster.import>[3][]) =>
    (await cluster.import(a, [name], 'amd64', ...options)).length > 0

  /** Imports while the node with the bundle is down, so that it cannot object. */
  async function importBehind() {
    b.stop()
    const [build = assert.fail()] = await cluster.import(a, [name], 'amd64')
    cluster.start(b)
    await cluster.run(40_000)
    return build
  }
  return { cluster, a, b, bundled, isAccepted, importBehind }
}

for (const kind of ['k0s', 'k3s', 'rke2'] as const)
  describe(`a tag from a bundle of ${kind}`, () => {
    it('is imported only once no reboot would start the old build', async () => {
      const { cluster, a, b, bundled, isAccepted } = scene(kind)
      assert.equal(await isAccepted(), false)
      const place = kind === 'k0s' ? bundleFile : `/var/lib/rancher/${kind}/agent/images`
      assert.match(cluster.refusal?.message ?? '', new RegExp(`${b.name}.*${place}`))
      assert.match(cluster.refusal?.format() ?? '', kind === 'k0s' ? /wait/ : new RegExp(`restart ${kind}`))
      await cluster.run(40_000)
      assert.deepEqual([cluster.configMap, b.store.images.get(name)?.target], [[], bundled])

      b.distribution.remove(b.store, name)
      if (kind !== 'k0s') b.distribution.start(b.store)
      const [build] = await cluster.import(a, [name], 'amd64')
      await cluster.run(40_000)
      cluster.reboot(b, name)
      assert.deepEqual([b.containers[0]?.imageId], [build && b.store.idOf(build.digest)])
    })

    it("accepts the bundle's own build, also in another manifest", async () => {
      const { b, bundled, isAccepted } = scene(kind)
      assert.equal(await isAccepted({ like: { store: b.store, digest: bundled } }), true)
    })

    it('accepts another tag, and a build for another platform', async () => {
      const { cluster, a } = scene(kind)
      assert.equal((await cluster.import(a, ['r.test/app:2'], 'amd64')).length, 1)
      assert.equal((await cluster.import(a, [name], 'arm64')).length, 1)
    })

    it('accepts only the newer build after the bundle was replaced', async () => {
      const { cluster, b, bundled, isAccepted } = scene(kind)
      const newer = cluster.createImage(b, 'amd64')
      b.distribution.add(b.store, name, newer)
      assert.equal(await isAccepted({ like: { store: b.store, digest: bundled } }), false)
      assert.equal(await isAccepted({ like: { store: b.store, digest: newer } }), true)
    })

    it('is reported while a container runs it in place of the import', async () => {
      const { cluster, a, b, importBehind } = scene(kind)
      const { digest } = await importBehind()
      cluster.reboot(b, name)
      await cluster.run(40_000)
      assert.deepEqual(
        [b.store.images.get(name)?.target, problemsOn(b), problemsOn(a)],
        [digest, outdated, []],
      )
      b.run(name)
      await cluster.run(10_000)
      assert.deepEqual(problemsOn(b), [])
    })
  })

for (const kind of ['k0s', 'k3s'] as const)
  it(`a tag that an import has already moved accepts that build and the one from ${kind}, but no third`, async () => {
    const { a, b, bundled, isAccepted, importBehind } = scene(kind)
    const { digest } = await importBehind()
    assert.equal(await isAccepted(), false)
    assert.equal(await isAccepted({ like: { store: a.store, digest } }), true)
    assert.equal(await isAccepted({ like: { store: b.store, digest: bundled } }), true)
  })

it('a tarball of K3s is refused after a pull has erased the labels of its tag', async () => {
  const { cluster, b, isAccepted } = scene('k3s')
  cluster.pull(b, name)
  assert.equal(await isAccepted(), false)
})

it("a tag from ctr images import, or from a list in K3s's directory, is replaced", async () => {
  const pinned = { 'io.cri-containerd.pinned': 'pinned' }
  for (const [labels, archiveName] of [
    [{}, name],
    [pinned, name],
    [{ ...pinned, 'io.cattle.k3s.pinned': 'pinned' }, undefined],
    // K0s no longer updates this label once the pin is gone.
    [{ 'io.k0sproject.ocibundle-paths': `{"${bundleFile}":""}` }, name],
    [{ ...pinned, 'io.k0sproject.ocibundle-paths': 'null' }, name],
  ] as const) {
    const { b, bundled, isAccepted } = scene('k0s')
    b.store.name(name, bundled, labels, archiveName)
    assert.equal(await isAccepted(), true, JSON.stringify(labels))
  }
})

it('a container is reported only while its tag has an import, and not if it names a digest', async () => {
  const { cluster, a } = scene('k0s')
  const other = 'r.test/web:latest'
  cluster.pull(a, other)
  a.run(other)
  const [container = assert.fail()] = a.containers
  await cluster.run(10_000)
  assert.deepEqual(problemsOn(a), [])
  await cluster.import(a, [other], 'amd64')
  for (const [image, expected] of [
    [`${other}@${container.imageId}`, []],
    ['', []],
    ['r.test/web', outdated],
    [other, outdated],
  ] as const) {
    a.containers = [{ ...container, image }]
    await cluster.run(10_000)
    assert.deepEqual(problemsOn(a), expected)
  }
  cluster.remove(other, true)
  assert.deepEqual(problemsOn(a), [])
})

it("a bundle's tag does not refuse the other tags of the same archive", () => {
  const nodes = [{ name: 'a', bundled: [{ name, distribution: 'k3s', paths: [], imageIds: [] } as const] }]
  assert.doesNotThrow(() => refuseBundled('r.test/web:1', new Set(), nodes))
  assert.throws(() => refuseBundled(name, new Set(), nodes), { reason: 'name-conflict' })
})

it("a container is not reported while no node has the import's manifest", async () => {
  const { cluster, a, b } = scene('k0s')
  const [{ digest } = assert.fail()] = await cluster.import(a, ['r.test/web:1'], 'amd64')
  a.store.blobs.delete(digest)
  b.run(name)
  a.containers = b.containers.map((one) => ({ ...one, image: 'r.test/web:1' }))
  await cluster.run(10_000)
  assert.deepEqual(a.outdated?.problems(), [])
})
