import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { after, before, describe, it } from 'node:test'
import { parse, stringify } from 'yaml'
import { keptNamespace } from '../../lib/base/core/kept-image.ts'
import { elapse } from '../support/elapse.ts'
import type { PlatformImage } from '../support/oci-image.ts'
import { releasedBin, skipWithoutReleased } from '../support/released.ts'
import { starlingBin } from '../support/starling-program.ts'
import { type AdmissionLab, buildOf, guest, outage, startAdmissionLab } from './admission-lab.ts'
import type { LabNode } from './containerd-lab.ts'
import { collectImages, keptObjects, waitKept } from './keep-lab.ts'
import { secrets } from './login-registry.ts'
import { skipPrefetch } from './prefetch-lab.ts'
import { goneRegistry, shop } from './private-guards-lab.ts'
import { shows } from './private-steps.ts'

const dayMs = 86_400_000

describe('the rule for kept copies, beside a containerd without Starling', { skip: skipPrefetch }, () => {
  const undo = new AsyncDisposableStack()
  let world: AdmissionLab
  let nodes: readonly [LabNode, LabNode]
  before(async () => {
    world = await startAdmissionLab(undo)
    nodes = [world.first, world.second]
  })
  after(() => undo.disposeAsync())

  /** Runs a job in `shop` on the first node, and waits for its copies. */
  async function runJob(name: string, image: PlatformImage): Promise<void> {
    using pod = world.schedule(world.first, name, shop)
    await pod.run()
    for (const { starling } of nodes) await waitKept(starling, image, 2)
  }
  async function runBundled(repository: string, seed = repository) {
    const [name, image] = [`${goneRegistry}/${repository}:1`, await buildOf(seed)]
    await world.lab.import(0, name, image)
    await runJob(name, image)
    return { ...image, name }
  }
  async function runPrivate(repository: string) {
    const image = await world.push(repository)
    assert.equal(await world.pullOn(world.first, image.name, secrets.valid), image.config.digest)
    await runJob(image.name, image)
    return image
  }
  /** Deletes all containers and images, but not the copies. */
  async function collect(): Promise<void> {
    for (const [index, node] of nodes.entries()) {
      await world.deletePods(index)
      await collectImages(node)
    }
  }
  async function assertOnlyShopStarts(on: LabNode, { name, config }: PlatformImage & { name: string }) {
    await shows(on, name, 'namespaces')
    assert.equal(await world.firstAttempt(on, name, guest), 'failed')
    assert.equal(await world.withRetry(on, name, shop), config.digest)
    assert.equal(await world.withoutStarling(name), 'failed')
  }
  /** The days that each lease of a node has left. */
  async function leaseDays({ containerd }: LabNode): Promise<number[]> {
    const list = await containerd.ctr('--namespace', keptNamespace, 'leases', 'ls')
    const ends = list.matchAll(/gc\.expire=([^,\s]+)/g).toArray()
    return ends.map(([, time = '']) => Math.round((Date.parse(time) - Date.now()) / dayMs))
  }

  it('an image from a bundle outlasts the bundle and its node, for the namespaces that have run it', async () => {
    const [removed, orphaned] = [await runBundled('bundle/removed'), await runBundled('bundle/orphaned')]
    await shows(world.second, removed.name, 'public-import')
    await world.first.starling.stop()
    await assertOnlyShopStarts(world.second, orphaned)
    await world.first.starling.start()
    await collect()
    await assertOnlyShopStarts(world.first, removed)
  })

  it('a copy from an earlier bundle does not dispute the tag of the next one', async () => {
    for (const seed of ['a', 'b', 'c']) {
      const { name, config } = await runBundled('bundle/moving', seed)
      await world.until('the new build', async () => (await world.pullOn(world.host, name)) === config.digest)
      await collectImages(world.host)
    }
  })

  it('a mixed cluster and a rollback lose no copy, and an upgrade extends every lease', {
    skip: skipWithoutReleased(),
  }, async () => {
    const images = [await runBundled('bundle/rollback'), await runPrivate('before/rollback')]
    await collect()
    const names = async (node: LabNode) => (await keptObjects(node)).filter((name) => name.includes('@'))
    async function switchTo(node: LabNode, bin: string, leasesHold: (days: number) => boolean) {
      const kept = await names(node)
      await world.restart(node, bin)
      await world.until('the new leases', async () => (await leaseDays(node)).every(leasesHold))
      await node.containerd.collect()
      assert.deepEqual([await names(node), (await leaseDays(node)).length], [kept, kept.length])
      for (const image of images) await waitKept(node.starling, image, 2)
    }
    for (const node of nodes) {
      await switchTo(node, await releasedBin(), (days) => days <= 36)
      images.push(await runPrivate(`during/${node.starling.name}`))
    }
    for (const node of nodes) await switchTo(node, starlingBin, (days) => days === 365)
    await collect()
    using _ = world.airGap()
    for (const image of images) await assertOnlyShopStarts(world.second, image)
  })

  it('a private image and its users outlast their period in an outage, and a shutdown of all nodes', async () => {
    for (const node of nodes) {
      const config = parse(await readFile(node.starling.configFile, 'utf8'))
      await writeFile(
        node.starling.configFile,
        stringify({ ...config, keepUsed: { enabled: true, period: '1m' } }),
      )
      await world.restart(node)
    }
    const image = await runPrivate('long/outage')
    image.set(outage)
    await collect()
    await elapse(70_000, 'the period')
    await assertOnlyShopStarts(world.second, image)
    await collect()
    await elapse(70_000, 'the period')

    for (const { starling } of nodes) await starling.stop()
    await elapse(65_000, 'a shutdown of more than a period')
    for (const { containerd } of nodes) await containerd.collect()
    for (const { starling } of nodes) await starling.start()
    await assertOnlyShopStarts(world.first, image)

    await collect()
    world.endFaults()
    const isKept = async (node: LabNode) =>
      (await keptObjects(node)).some((name) => name.includes(image.repository))
    for (const node of nodes) await world.until('the end of the copy', async () => !(await isKept(node)))
  })
})
