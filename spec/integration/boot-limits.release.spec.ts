// A new node pulls through the boot entry while the registry limits its manifests, for one node or for all.

import assert from 'node:assert/strict'
import { it } from 'node:test'
import { skipWithoutNamespaces } from '../support/cluster/namespaces.ts'
import { containerdReleases } from '../support/containerd-release.ts'
import { buildImage } from '../support/oci-image.ts'
import { pullSecret } from '../support/upstream-registry.ts'
import { startBootLab } from './boot-lab.ts'
import { registry, skipLab } from './containerd-lab.ts'
import { startTokenRegistry } from './private-lab.ts'

const releases = (await containerdReleases()).filter(({ skip }) => !skip)
const limit = async (path: string) => (path.includes('/manifests/') ? 429 : undefined)

it("a limit on manifests gives a new node the cluster's build only if it applies to the peers too", {
  skip: skipLab || skipWithoutNamespaces(),
}, async () => {
  await using boot = await startBootLab(releases.length)
  const nodes = await Array.fromAsync(releases, (release) => boot.addNewNode(release))
  const [moved, byTag, byDigest, declared] = [
    await boot.seed('open'),
    await boot.seed('open'),
    await boot.seed('open'),
    await boot.seed('open'),
  ]
  const secret = await boot.seed('team')
  const next = await buildImage({ seed: 'next', layers: [{ sizeBytes: 1000 }] })
  await boot.lab.push(`${moved.repository}:1`, next)

  await using limiting = await startTokenRegistry(boot.lab, { intercept: limit })
  boot.lab.proxy.redirect(boot.serving.starling.name, limiting.host)
  for (const node of nodes) assert.equal((await node.pull(moved.name)).id, next.config.digest)

  using _ = boot.respondWith(limit)
  for (const node of nodes) {
    assert.equal((await node.pull(byTag.name)).id, byTag.config.digest)
    assert.equal((await node.pull(byDigest.byDigest)).id, byDigest.config.digest)
    await assert.rejects(node.pull(secret.name, pullSecret), /429 Too Many Requests/)
  }

  const { code, stderr } = await boot.serving.starling.cli('outage', registry, '--for', '5m')
  assert.equal(code, 0, stderr)
  for (const node of nodes) {
    assert.equal((await node.pull(declared.name)).id, declared.config.digest)
    await assert.rejects(node.pull(secret.name, pullSecret), /429 Too Many Requests/)
  }
})
