import assert from 'node:assert/strict'
import type { Digest } from '../../../lib/core/digest.ts'
import type { Build } from '../../../lib/import/desired/entries.ts'
import { seededRng } from '../../sim/random.ts'
import { SimulatedCluster, type SimulatedNode } from './simulated-cluster.ts'

const names = ['r.test/app:1', 'r.test/app:latest', 'r.test/web:1']
/** Covers the longest retry, and then the release of surplus copies. */
const settleMs = 700_000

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

  function assertNothingLost(): void {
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

  function importBuild(node: SimulatedNode, name: string): void {
    if (node.isFull || !cluster.live().includes(node)) return
    const architecture = pick(architectures)
    const build = cluster.import(node, name, architecture, pick([undefined, undefined, '1', '3', 'all']))
    if (build !== undefined) expected.set(`${name} ${architecture}`, build)
  }

  const events: ((node: SimulatedNode, name: string) => unknown)[] = [
    ...Array(4).fill(importBuild),
    ...Array(3).fill((node: SimulatedNode) => cluster.start(node)),
    ...Array(2).fill((node: SimulatedNode, name: string) => cluster.pull(node, name)),
    (node) => node.stop(),
    (node) => Object.assign(node, { isFull: rng.next() < 0.5 }),
    () => cluster.nodes.map((node) => Object.assign(node, { side: pick([0, 0, 1]) })),
    () => cluster.nodes.map((node) => Object.assign(node, { side: 0 })),
    (_, name) => {
      cluster.remove(name)
      for (const architecture of architectures) expected.delete(`${name} ${architecture}`)
      for (const pending of removals.values()) pending.add(name)
    },
    (node) => {
      node.store.collect()
      node.reconciler?.storeChanged()
      runnable.get(node)?.clear()
    },
    (node) => {
      for (const digest of pinned) if (node.store.isPinned(digest)) pinned.delete(digest)
      node.wipe()
      runnable.get(node)?.clear()
    },
  ]
  for (let step = 0; step < 40; step++) {
    pick(events)(pick(cluster.nodes), pick(names))
    await cluster.run(pick([0, 0, 2000, 2000, 2000, 6000, 6000, 30_000, 30_000, 200_000]), assertNothingLost)
  }
  // A node that stays down has vanished.
  for (const node of cluster.nodes) {
    node.side = 0
    if (rng.next() < 0.7) cluster.start(node)
  }
  await cluster.run(settleMs, assertNothingLost)
  assert.ok(!cluster.copies.some(({ wasFull }) => wasFull), 'a full disk took a copy')
  for (const name of names)
    assertSettled(
      cluster.live(),
      name,
      [...expected.values()].filter((build) => build.name === name),
    )
}

function assertSettled(live: readonly SimulatedNode[], name: string, builds: readonly Build[]): void {
  const codesOn = ({ reconciler }: SimulatedNode) =>
    reconciler?.problems(() => true).flatMap(({ code, message }) => (message.includes(name) ? code : [])) ??
    []
  let isHealthy = true
  const assertReported = (nodes: readonly SimulatedNode[], code: RegExp) => {
    isHealthy &&= nodes.length === 0
    for (const node of nodes) assert.match(codesOn(node).join(), code)
  }
  for (const { digest, platforms, copies } of builds) {
    const natives = live.filter(({ platform }) => platforms.includes(platform))
    for (const { reconciler } of natives) assert.equal(reconciler?.buildOf(name)?.digest, digest)
    if (!live.some(({ store }) => store.has(digest))) {
      assertReported(live, /IMPORT_UNAVAILABLE/)
      continue
    }
    const able = live.filter(({ isFull, store }) => !isFull || store.has(digest))
    const holders = live.filter(({ store }) => store.isPinned(digest) && store.has(digest))
    const outdated = natives.filter(({ store }) => (store.images.get(name)?.target ?? digest) !== digest)
    const lacking = copies === 'all' ? natives.filter((node) => !holders.includes(node)) : []
    for (const node of [...outdated, ...lacking])
      assert.ok(!able.includes(node), `${node.name} lacks ${name}`)
    assertReported(outdated, /IMPORT_OUTDATED|IMPORT_COPIES_MISSING/)
    assertReported(holders.length < Number(copies) ? live : lacking, /IMPORT_COPIES_MISSING/)
    if (copies !== 'all')
      assert.equal(holders.length, Math.min(Number(copies), able.length), `copies of ${name}`)
  }
  for (const node of isHealthy ? live : []) {
    assert.deepEqual(codesOn(node), [])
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
