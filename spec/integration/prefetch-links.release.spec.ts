// The first updated node and the registry are outside a site, whose two nodes share one slow link.

import assert from 'node:assert/strict'
import { after, before, describe, it, type TestContext } from 'node:test'
import {
  type NamespaceNetwork,
  namespaceNetwork,
  skipWithoutNamespaces,
} from '../support/cluster/namespaces.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { installedSettings } from '../support/installed.ts'
import { measure } from '../support/limits.ts'
import { buildImage, type PlatformImage } from '../support/oci-image.ts'
import { registry, wrongBlobs } from './containerd-lab.ts'
import { waiting } from './keep-lab.ts'
import {
  appName,
  type PrefetchLab,
  prefetchesOn,
  skipPrefetch,
  startPrefetchLab,
  waitPrefetch,
} from './prefetch-lab.ts'

const site = [1, 2]
const sizeBytes = 48 * 2 ** 20
const linkMbit = 40
const closely = { ...waiting, intervalMs: 50 }
const imageOf = (seed: string, bytes: number, count = 1) =>
  buildImage({ seed, layers: Array(count).fill({ sizeBytes: bytes / count }), entrypoint: ['/none'] })

for (const hasZones of [true, false]) {
  const layout = hasZones ? 'between zones' : 'inside a zone'
  describe(`a prefetch over a slow link ${layout}`, {
    skip: skipPrefetch || skipWithoutNamespaces(),
  }, () => {
    const undo = new AsyncDisposableStack()
    let network: NamespaceNetwork
    let lab: PrefetchLab
    let updates = 0
    let image: PlatformImage
    let startBytes = 0
    const pod = () => ({ images: [appName(String(updates))], revision: String(updates) })
    const copies = () => (network.siteBytes() - startBytes) / sizeBytes

    before(async () => {
      network = undo.use(await namespaceNetwork(3, { site: { nodes: site, rate: `${linkMbit}mbit` } }))
      lab = await startPrefetchLab(undo, {
        nodes: 3,
        // Runc needs the cgroup mounts, which `ip netns exec NAME` hides.
        network: {
          ...network,
          commandFor: (index, file, args) => [
            'nsenter',
            `--net=/run/netns/${network.commandFor(index, file, [])[3]}`,
            file,
            ...args,
          ],
        },
        zoneOf: (index) => (hasZones && site.includes(index) ? 'site' : 'main'),
        configure: (config) => ({ ...config, ...installedSettings, prefetch: { enabled: true } }),
      })
      for (const index of [0, ...site]) await lab.runPod(index, pod())
    })
    after(() => undo.disposeAsync())

    async function pull(index: number, name: string): Promise<void> {
      using cri = openCri(lab.node(index).containerd.socket)
      await cri.pull(name, lab.node(index).pullSecret)
    }

    async function publish(layers = 1): Promise<void> {
      image = await imageOf(`update ${++updates}`, sizeBytes, layers)
      await lab.push(`team/app:${updates}`, image)
      await pull(0, appName(String(updates)))
      startBytes = network.siteBytes()
    }

    /** Starts an update, and returns the site's nodes once a share of the layer has arrived. */
    async function updateUntil(share: number) {
      await publish()
      await lab.runPod(0, pod(), true)
      await eventually(() => copies() > share, closely)
      const views = await prefetchesOn(lab.node(1))
      return views.some(({ state }) => state === 'downloading')
        ? { downloading: 1, idle: 2 }
        : { downloading: 2, idle: 1 }
    }

    async function assertOneCopy(t: TestContext, prefetching: readonly number[]): Promise<void> {
      for (const index of prefetching)
        await waitPrefetch(
          lab.node(index),
          ({ reference, state }) => reference.endsWith(image.root.digest) && state === 'ready',
        )
      for (const index of prefetching) await lab.runPod(index, pod())
      for (const index of site) assert.deepEqual(await wrongBlobs(lab.node(index).containerd, image), [])
      t.diagnostic(`${copies()} copies`)
      measure(`${layout}, ${t.name} (copies)`, copies(), { atMost: 1.1 })
      assert.ok(copies() < 1.4, `${copies()} copies`)
    }

    it('serves both nodes and the kept copy', async (t) => {
      await updateUntil(0)
      await assertOneCopy(t, site)
    })

    it('passes each layer on while the later ones arrive', async (t) => {
      await publish(4)
      await lab.runPod(0, pod(), true)
      await assertOneCopy(t, site)
    })

    it("passes its unfinished layer to its own node's pull", async (t) => {
      const { downloading, idle } = await updateUntil(0.6)
      await lab.runPod(downloading, pod())
      await assertOneCopy(t, [idle])
    })

    it("passes its unfinished layer to a peer's pull", async (t) => {
      const { downloading, idle } = await updateUntil(0.6)
      await lab.runPod(idle, pod())
      await assertOneCopy(t, [downloading])
    })

    it('passes its unfinished layer to two pulls that share a download', async (t) => {
      const { downloading, idle } = await updateUntil(0.6)
      await Promise.all([lab.runPod(idle, pod()), lab.runPod(downloading, pod())])
      await assertOneCopy(t, [])
    })

    it('waits for a pull that is bringing the layer', async (t) => {
      await publish()
      const first = eventually(() => copies() > 0.1, closely).then(() => lab.runPod(0, pod(), true))
      await Promise.all([lab.runPod(1, pod()), first])
      await assertOneCopy(t, [2])
    })

    it("leaves the link to a peer's pull of another image", async (t) => {
      const otherBytes = sizeBytes / 2
      await lab.push('team/other:1', await imageOf('other', otherBytes))
      const { idle } = await updateUntil(0.2)
      const before = copies()
      await pull(idle, `${registry}/team/other:1`)
      startBytes += otherBytes
      const lostSeconds = ((copies() - before) * sizeBytes * 8) / (linkMbit * 1e6)
      t.diagnostic(`${lostSeconds} s`)
      measure(`${layout}, link time that a pull loses (s)`, lostSeconds, { atMost: 1.5 })
      await assertOneCopy(t, site)
    })
  })
}
