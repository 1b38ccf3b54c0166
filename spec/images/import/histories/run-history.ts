import assert from 'node:assert/strict'
import {
  type Build,
  type Entry,
  isBuild,
  keyOf,
  mergeEntries,
} from '../../../../lib/base/archive/import-entries.ts'
import type { Digest } from '../../../../lib/base/core/digest.ts'
import { imageLabels } from '../../../../lib/base/core/image-labels.ts'
import { seededRng } from '../../../sim/random.ts'
import { SimulatedCluster } from './simulated-cluster.ts'
import type { SimulatedNode } from './simulated-node.ts'

const names = ['r.test/app:1', 'r.test/app:latest', 'r.test/web:1']
/** Covers the longest retry, and then the release of surplus copies. */
const settleMs = 700_000
/** Every node has read the ConfigMap again by then. */
const deliveryMs = 62_000

const codesOn = (node: SimulatedNode, name = '', problems = node.reconciler?.problems() ?? []) =>
  problems.flatMap(({ code, message }) => (message.includes(name) ? code : []))

/** Runs overlapping random events, and asserts the properties of imports. */
export async function runHistory(seed: number): Promise<void> {
  const rng = seededRng(seed)
  const pick = <T>(items: readonly T[]) => items[Math.floor(rng.next() * items.length)] as T
  const architectures = pick([['amd64'], ['amd64', 'amd64', 'arm64']])
  const cluster = new SimulatedCluster(
    Array.from({ length: pick([3, 4, 6]) }, () => pick(architectures)),
    rng,
  )
  /** The last accepted import of each name and platform. */
  const expected = new Map<string, Build>()
  const runnable = new Map(cluster.nodes.map((node) => [node, new Set<string>()]))
  /** The removals that each node may still apply. */
  const removals = new Map(cluster.nodes.map((node) => [node, new Set<string>()]))
  const pinned = new Set<Digest>()
  /** The tags that another tool has pinned. */
  const foreign = new Map(cluster.nodes.map((node) => [node, new Set<string>()]))
  const backups: (readonly Entry[])[] = [[]]

  function forget(node: SimulatedNode): void {
    for (const digest of pinned) if (node.store.isPinned(digest)) pinned.delete(digest)
    runnable.get(node)?.clear()
    foreign.get(node)?.clear()
  }

  function assertNothingLost(): void {
    for (const [{ store }, tags] of foreign)
      for (const name of tags)
        assert.ok(store.images.get(name)?.labels[imageLabels.pinned], `${name} lost another tool's pin`)
    for (const [node, had] of runnable)
      for (const name of names) {
        const target = node.store.images.get(name)?.target
        if (target !== undefined) {
          assert.ok(node.store.has(target) && cluster.architectureOf.get(target) === node.architecture)
          had.add(name)
        } else if (had.delete(name)) assert.ok(removals.get(node)?.has(name), `${node.name} lost ${name}`)
        const last = expected.get(`${name} ${node.architecture}`)
        if (last && node.reconciler?.buildOf(name)?.digest === last.digest) removals.get(node)?.delete(name)
      }
    for (const { digest, name } of expected.values()) {
      if (cluster.nodes.some(({ store }) => store.isPinned(digest))) pinned.add(digest)
      else assert.ok(!pinned.has(digest), `the last pin of ${name} was released`)
    }
  }

  /** Each node that knows an import which the ConfigMap lacks reports it, and one repair restores them all. */
  function repair(): void {
    const isRecorded = (entry: Entry) => cluster.configMap.some((one) => keyOf(one) === keyOf(entry))
    const known = (node: SimulatedNode) => node.reconciler?.entries() ?? []
    for (const node of cluster.live())
      if (!known(node).filter(isBuild).every(isRecorded))
        assert.ok(codesOn(node).includes('IMPORT_UNRECORDED'))
    cluster.repair()
    assert.ok(mergeEntries(cluster.live().flatMap(known).concat(cluster.configMap)).every(isRecorded))
  }

  async function importBuilds(node: SimulatedNode, name: string): Promise<void> {
    if (node.diskState === 'full' || node.reconciler === undefined || node.side !== 0) return
    const architecture = pick(architectures)
    const copies = pick([undefined, undefined, '1', '3', 'all'])
    const interruption = pick([undefined, undefined, undefined, 'recorded', 'declared'] as const)
    const bundle = pick([[name], [name], names])
    const natives = cluster.live().filter((one) => one.architecture === architecture)
    const isBundled = natives.some((one) => bundle.some((tag) => one.distribution.bundles.has(tag)))
    const builds = await cluster.import(node, bundle, architecture, { copies, interruption })
    assert.equal(cluster.refusal?.reason === 'name-conflict', isBundled, 'only a bundle refuses an import')
    for (const build of builds) expected.set(`${build.name} ${architecture}`, build)
    backups.push(cluster.configMap)
    if (interruption !== 'declared') return
    await cluster.run(160_000, assertNothingLost)
    repair()
  }

  function replace(node: SimulatedNode): void {
    forget(node)
    cluster.replace(node)
  }

  /** Deletes the ConfigMap, or restores an old backup of it. */
  async function loseConfigMap(node: SimulatedNode, name: string): Promise<void> {
    const complete = cluster.configMap
    await cluster.run(deliveryMs, assertNothingLost)
    cluster.configMap = pick(backups)
    if (cluster.configMap.length === 0 && rng.next() < 0.5) {
      replace(node)
      cluster.pull(node, name)
    }
    await cluster.run(deliveryMs, assertNothingLost)
    repair()
    // The repair cannot restore the entries that only absent nodes know.
    cluster.configMap = mergeEntries([...cluster.configMap, ...complete])
  }

  function pull(node: SimulatedNode, name: string): void {
    // With `IfNotPresent`, a pod does not pull the tag of a bundle.
    if (!node.distribution.bundles.has(name))
      cluster.pull(node, name, foreign.get(node)?.has(name) ? { [imageLabels.pinned]: 'pinned' } : {})
    node.run(name)
  }

  function toggleBundle(node: SimulatedNode, name: string): void {
    const { distribution, store } = node
    foreign.get(node)?.delete(name)
    if (distribution.bundles.has(name)) distribution.remove(store, name)
    else distribution.add(store, name, cluster.createImage(node, node.architecture))
    node.reconciler?.storeChanged()
  }

  const events: ((node: SimulatedNode, name: string) => unknown)[] = [
    ...Array(5).fill(importBuilds),
    ...Array(4).fill((node: SimulatedNode) => cluster.start(node)),
    ...Array(2).fill(pull),
    replace,
    loseConfigMap,
    (node, name) => {
      foreign.get(node)?.add(name)
      pull(node, name)
    },
    toggleBundle,
    (node, name) => cluster.reboot(node, name),
    (node) => node.stop(),
    (node) => Object.assign(node, { diskState: pick(['ample', 'ample', 'small', 'tight', 'tight', 'full']) }),
    () => cluster.nodes.map((node) => Object.assign(node, { side: pick([0, 0, 1]) })),
    () => cluster.nodes.map((node) => Object.assign(node, { side: 0 })),
    (_, name) => {
      const keepsImage = rng.next() < 0.3
      cluster.remove(name, keepsImage, cluster.live().slice(pick([0, 0, 2])))
      for (const architecture of architectures) expected.delete(`${name} ${architecture}`)
      for (const pending of keepsImage ? [] : removals.values()) pending.add(name)
    },
    (node) => {
      node.store.collect()
      node.reconciler?.storeChanged()
      runnable.get(node)?.clear()
    },
    (node) => {
      forget(node)
      node.wipe()
    },
  ]
  for (let step = 0; step < 40; step++) {
    await pick(events)(pick(cluster.nodes), pick(names))
    await cluster.run(pick([0, 0, 2000, 2000, 2000, 6000, 6000, 30_000, 30_000, 200_000]), assertNothingLost)
  }
  // A node that stays down has vanished.
  for (const node of cluster.nodes) {
    node.side = 0
    if (rng.next() < 0.7) cluster.start(node)
  }
  await cluster.run(settleMs, assertNothingLost)
  assert.ok(!cluster.copies.some(({ exceedsLimit }) => exceedsLimit), 'a full disk took an extra copy')
  for (const name of names)
    assertSettled(
      cluster.live(),
      name,
      [...expected.values()].filter((build) => build.name === name),
    )
}

function assertSettled(live: readonly SimulatedNode[], name: string, builds: readonly Build[]): void {
  let isHealthy = true
  const assertReported = (nodes: readonly SimulatedNode[], code: RegExp) => {
    isHealthy &&= nodes.length === 0
    for (const node of nodes) assert.match(codesOn(node, name).join(), code)
  }
  for (const { digest, platforms, copies } of builds) {
    const natives = live.filter(({ platform }) => platforms.includes(platform))
    for (const { reconciler } of natives) assert.equal(reconciler?.buildOf(name)?.digest, digest)
    if (!live.some(({ store }) => store.has(digest))) {
      assertReported(live, /IMPORT_UNAVAILABLE/)
      continue
    }
    const id = live.find(({ store }) => store.has(digest))?.store.idOf(digest)
    for (const node of natives) {
      const runsOther = node.containers.some(({ image, imageId }) => image === name && imageId !== id)
      assert.deepEqual(
        codesOn(node, name, node.outdated?.problems()),
        runsOther ? ['CONTAINER_OUTDATED'] : [],
      )
    }
    const able = live.filter(
      (node) =>
        node.diskState === 'ample' ||
        node.store.has(digest) ||
        (node.diskState !== 'full' && natives.includes(node) && node.store.images.has(name)),
    )
    const holders = live.filter(({ store }) => store.isPinned(digest) && store.has(digest))
    const outdated = natives.filter(({ store }) => (store.images.get(name)?.target ?? digest) !== digest)
    const lacking = copies === 'all' ? natives.filter((node) => !holders.includes(node)) : []
    for (const node of [...outdated, ...lacking])
      assert.ok(!able.includes(node), `${node.name} lacks ${name}`)
    assertReported(outdated, /IMPORT_OUTDATED/)
    assertReported(holders.length < Number(copies) ? live : lacking, /IMPORT_COPIES_MISSING|IMPORT_OUTDATED/)
    if (copies !== 'all')
      assert.equal(holders.length, Math.min(Number(copies), able.length), `copies of ${name}`)
  }
  for (const node of isHealthy ? live : []) {
    assert.deepEqual(codesOn(node, name), [])
    for (const image of node.store.images.values())
      if (image.name.startsWith(`${name}@`))
        assert.ok(
          builds.some(({ digest }) => digest === image.target),
          `${image.name} stays pinned`,
        )
    const isImported = node.store.images.get(name)?.labels['starling.io/imported-from'] !== undefined
    if (builds.length === 0) assert.ok(!isImported, `${name} stays on ${node.name}`)
  }
}
