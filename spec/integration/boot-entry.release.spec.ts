// Real containerd pulls through another node's boot entry, as on a new node whose own Starling does not run yet.

import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import { withoutBootKeys } from '../../lib/cluster/trust/boot-keys.ts'
import { createBootKeys } from '../support/boot-entry.ts'
import { skipWithoutNamespaces } from '../support/cluster/namespaces.ts'
import {
  type ContainerdRelease,
  containerdReleases,
  enforcesDestinations,
} from '../support/containerd-release.ts'
import { eventually } from '../support/eventually.ts'
import { buildImage } from '../support/oci-image.ts'
import { pullSecret } from '../support/upstream-registry.ts'
import { type BootLab, type NewNode, startBootLab, waiting } from './boot-lab.ts'
import { registry, skipLab } from './containerd-lab.ts'

const releases = await containerdReleases()

/** With a destination policy, containerd shows only the status of the request for a name, and otherwise the entry's advice. */
const adviceOr = (release: ContainerdRelease, error: RegExp, advice: RegExp) =>
  enforcesDestinations(release) ? new RegExp(`the registry has failed.*(?:${advice.source})`) : error

describe('the boot entry', { skip: skipLab || skipWithoutNamespaces() }, () => {
  let boot: BootLab
  before(async () => {
    // The serving node remembers a slow client's address, so no machine may reuse one.
    boot = await startBootLab(5 * releases.length)
  })
  after(() => boot?.[Symbol.asyncDispose]())

  const isWarned = async () => {
    const { problemDetails = [] } = await boot.serving.starling.ops<StatusView>('status')
    return problemDetails.some(({ code }) => code === 'BOOT_KEY_REJECTED')
  }

  for (const release of releases)
    describe(`with containerd ${release.series}`, { skip: release.skip }, () => {
      let node: NewNode
      before(async () => {
        node = await boot.addNewNode(release)
      })
      after(() => node?.[Symbol.asyncDispose]())

      async function sourceOf(image: Awaited<ReturnType<BootLab['seed']>>, secret?: typeof pullSecret) {
        const { id, registryBytes } = await node.pull(image.name, secret)
        assert.equal(id, image.config.digest)
        return registryBytes < image.sizeBytes / 2 ? 'peers' : 'registry'
      }

      it('serves a public image from a peer, and a moved tag gets its new build', async () => {
        const image = await boot.seed('open')
        assert.equal(await sourceOf(image), 'peers')
        const next = await buildImage({ seed: `next ${image.name}`, layers: [{ sizeBytes: 1000 }] })
        await boot.lab.push(`${image.repository}:1`, next)
        assert.equal((await node.pull(image.name)).id, next.config.digest)
      })

      it('refuses a pod without credentials by tag and by digest, and serves one that has them', async () => {
        for (const holder of [boot.holder, boot.serving]) {
          const image = await boot.seed('team', undefined, holder)
          for (const name of [image.name, image.byDigest]) await assert.rejects(node.pull(name))
          assert.equal(await sourceOf(image, pullSecret), 'peers')
          for (const name of [image.name, image.byDigest]) await assert.rejects(node.pull(name))
        }
      })

      it("shows the registry's own error, whether or not the cluster holds the image", async () => {
        const held = await boot.seed('team')
        const absent = `${registry}/team/absent:1`
        for (const name of [held.name, held.byDigest, absent])
          await assert.rejects(node.pull(name), /pull access denied|401 Unauthorized/)
        await assert.rejects(node.pull(absent, pullSecret), /: not found$/)
        const unheld = await buildImage({ seed: `unheld ${held.name}`, layers: [{ sizeBytes: 1000 }] })
        await boot.lab.push(`${held.repository}:2`, unheld)
        for (const step of ['/token', '/manifests/2', '/manifests/sha256:']) {
          using _ = boot.respondWith(async (path) => (path.includes(step) ? 429 : undefined))
          const error = /429 Too Many Requests/
          const expected = step === '/manifests/2' ? error : adviceOr(release, error, /rate limit|429/)
          await assert.rejects(node.pull(held.name.replace(/1$/, '2'), pullSecret), expected)
        }
      })

      for (const [fault, env, error] of [
        ['an unknown CA', { SSL_CERT_FILE: '/dev/null' }, /certificate signed by unknown authority/],
        ['a failure of DNS', { HTTPS_PROXY: '' }, /dial tcp: lookup /],
      ] as const)
        it(`shows ${fault} on the new node`, async () => {
          await using broken = await boot.addNewNode(release, undefined, env)
          await assert.rejects(broken.pull(`${registry}/open/absent:1`), adviceOr(release, error, /DNS, CAs/))
        })

      it('serves public images in an outage, by tag and by digest, but no private one', async () => {
        const [first, second, secret] = [
          await boot.seed('open'),
          await boot.seed('open'),
          await boot.seed('team'),
        ]
        using _ = boot.outage()
        assert.equal(await sourceOf(first), 'peers')
        assert.equal((await node.pull(second.byDigest)).id, second.config.digest)
        await assert.rejects(node.pull(secret.name, pullSecret))
      })

      it("gives a moved tag its new build if only the serving node's route is broken, and the old one if all are", async () => {
        const [moved, held] = [await boot.seed('open'), await boot.seed('open')]
        const next = await buildImage({ seed: `next ${moved.name}`, layers: [{ sizeBytes: 1000 }] })
        await boot.lab.push(`${moved.repository}:1`, next)
        using _serving = boot.cutOff(boot.serving.starling.name)
        assert.equal((await node.pull(moved.name)).id, next.config.digest)
        using _others = boot.cutOff(boot.holder.starling.name, node.name)
        assert.equal(await sourceOf(held), 'peers')
      })

      it('sends a revoked key to the registry, and warns until the keys change', async () => {
        const image = await boot.seed('open')
        await boot.install(withoutBootKeys(boot.keys.data, Date.now()))
        assert.equal(await isWarned(), false)
        assert.equal(await sourceOf(image), 'registry')
        // Without a lookup, the entry cannot redirect containerd to the registry.
        await assert.rejects(
          node.pull(`${registry}/team/absent:1`),
          /pull access denied|401|imagePullSecrets/,
        )
        await assert.rejects(node.pull(`${registry}/open/absent:1`), /: not found$/)
        await eventually(isWarned, waiting)
        await boot.install(boot.keys.data)
        assert.equal(await isWarned(), false)
      })

      it('sends the key of an earlier boot CA to the registry, and warns', async (t) => {
        t.after(() => boot.install(boot.keys.data))
        const image = await boot.seed('open')
        await boot.install((await createBootKeys([boot.serving.starling.address])).data)
        assert.equal(await sourceOf(image), 'registry')
        await eventually(isWarned, waiting)
      })

      it('ends a slow response, so that the registry sends the rest', async (t) => {
        const image = await boot.seed('open', [24 * 2 ** 20])
        t.after(() => boot.network.setRate(1, '10gbit', 'outbound'))
        await boot.network.setRate(1, '4mbit', 'outbound')
        await using slow = await boot.addNewNode(release)
        const { id, registryBytes } = await slow.pull(image.name)
        assert.equal(id, image.config.digest)
        assert.ok(
          registryBytes > image.sizeBytes / 2 && registryBytes < image.sizeBytes,
          `${registryBytes} bytes`,
        )
      })
    })

  // The nodes remember a limit, so this test is the last.
  it('serves public images, but no private one, while the token service limits everyone', async () => {
    const [first, second, secret] = [
      await boot.seed('open'),
      await boot.seed('open'),
      await boot.seed('team'),
    ]
    using _ = boot.respondWith(async (path) => (path === '/token' ? 429 : undefined))
    for (const release of releases.filter(({ skip }) => !skip)) {
      await using node = await boot.addNewNode(release)
      assert.equal((await node.pull(first.name)).id, first.config.digest)
      assert.equal((await node.pull(second.byDigest)).id, second.config.digest)
      for (const name of [secret.name, secret.byDigest])
        await assert.rejects(node.pull(name, pullSecret), /429 Too Many Requests/)
    }
  })
})
