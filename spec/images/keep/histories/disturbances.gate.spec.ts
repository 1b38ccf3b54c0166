import assert from 'node:assert/strict'
import { it } from 'node:test'
import { seededRng, simulationSeed } from '../../../sim/random.ts'
import { dayMs, minuteMs, SimulatedCluster } from './simulated-cluster.ts'
import type { SimulatedImage } from './simulated-node.ts'

const runs = Number(process.env.STARLING_SIM_RUNS ?? 4)

/** Three images fit on each of four nodes, so the budgets are soon full. */
async function runHistory(seed: number): Promise<void> {
  const rng = seededRng(seed)
  const below = (limit: number) => Math.floor(rng.next() * limit)
  const pick = <T>(items: readonly T[]) => items[below(items.length)] as T
  const cluster = new SimulatedCluster()
  const nodes = Array.from({ length: 4 }, () => cluster.add({ ageMs: below(9) * dayMs }))
  const services = [cluster.build('app0:prod', 30), cluster.build('app1:prod', 30)]
  const kept = new Set<SimulatedImage>()

  /** Returns the images that have lost their last copy meanwhile, on any live or stopped node. */
  async function pass(durationMs: number, stepMs = 4000): Promise<SimulatedImage[]> {
    const lost = []
    for (let passedMs = 0; passedMs < durationMs; passedMs += stepMs) {
      await cluster.pass(stepMs, stepMs)
      for (const image of cluster.images.values()) {
        const keepers = cluster.nodes.filter(({ copies }) =>
          copies.values().some(({ copy }) => copy.digest === image.digest),
        )
        if (keepers.length > 0) kept.add(image)
        else if (kept.delete(image)) lost.push(image)
      }
    }
    for (const { name, digest } of lost)
      assert.ok(
        nodes.some(({ savedLosses }) => savedLosses.some((one) => one.digest === digest && !one.wasUnkept)),
        `${name} is lost silently`,
      )
    return lost
  }
  const losesNothing = async (durationMs: number) =>
    assert.deepEqual(
      (await pass(durationMs)).map(({ name }) => name),
      [],
    )
  const losesNoService = async (durationMs: number, stepMs?: number) =>
    assert.ok(
      !(await pass(durationMs, stepMs)).some((image) => services.includes(image)),
      'a running image is lost',
    )

  async function job(): Promise<void> {
    const [node, image] = [pick(nodes), cluster.build(`app${below(3)}:${cluster.images.size}`, 30)]
    node.run(image)
    node.running.delete(image.digest)
    node.reportUse()
    await losesNoService(2 * minuteMs)
    node.collect()
  }
  async function restart(): Promise<void> {
    const some = cluster.nodes.filter(() => below(2) === 0)
    for (const node of some) node.stop()
    await losesNothing(below(5 * minuteMs))
    for (const node of some) {
      node.listingDelayMs = below(30_000)
      node.start()
    }
    await losesNothing(5 * minuteMs)
  }
  async function partition(): Promise<void> {
    for (const sides of [2, 1]) {
      for (const node of cluster.nodes) node.side = below(sides)
      cluster.hasChanged = true
      await losesNothing(5 * minuteMs)
    }
  }
  async function pressure(): Promise<void> {
    cluster.isGossipStalled = below(2) === 0
    for (const node of nodes) {
      node.otherBytes += 800 + below(45) - node.usedBytes()
      node.isListingBroken = below(3) === 0
      node.reportUse()
    }
    await losesNothing(8000)
    cluster.isGossipStalled = false
    await losesNothing(below(30_000))
    for (const node of nodes) Object.assign(node, { otherBytes: 0, isListingBroken: false })
  }
  async function largePull(): Promise<void> {
    const node = pick(nodes)
    Object.assign(node, { otherBytes: 905 - node.usedBytes(), isListingBroken: below(2) === 0 })
    node.reportUse()
    await pass(4000)
    assert.ok(
      node.copies.values().every(({ copy }) => node.running.has(copy.digest)),
      'copies fill the disk',
    )
    Object.assign(node, { otherBytes: 0, isListingBroken: false })
  }

  for (const image of services) pick(nodes).run(image)
  for (let count = 3 + below(6); count > 0; count--) await job()
  for (let step = 0; step < 8; step++) {
    await pick([job, job, restart, partition, pressure, largePull])()
    await losesNoService(80 * minuteMs, 20_000)
    for (const image of services) assert.equal(cluster.keepers(image).length, 2, `${image.name} lacks a copy`)
  }
}

it('with full budgets, restarts, partitions and disk pressure lose no last copy, and any other loss is reported', async () => {
  for (let seed = simulationSeed(1); seed < simulationSeed(1) + runs; seed++)
    await runHistory(seed).catch((cause) => Promise.reject(new Error(`seed ${seed}`, { cause })))
})
