import assert from 'node:assert/strict'
import { it } from 'node:test'
import { seededRng, simulationSeed } from '../../../sim/random.ts'
import { dayMs, minuteMs, SimulatedCluster } from './simulated-cluster.ts'
import { diskBytes, type SimulatedImage } from './simulated-node.ts'

const runs = Number(process.env.STARLING_SIM_RUNS ?? 6)
const steps = 30

/** `SimulatedNode.checkDisk` also fails a history in which kept copies cause an eviction. */
async function runHistory(seed: number, isTight: boolean): Promise<void> {
  const rng = seededRng(seed)
  const below = (limit: number) => Math.floor(rng.next() * limit)
  const pick = <T>(items: readonly T[]) => items[below(items.length)] as T
  const cluster = new SimulatedCluster()
  for (let index = 0; index < 5; index++) cluster.add({ ageMs: below(9) * dayMs, isPassive: index === 0 })
  const used = new Set<SimulatedImage>()
  const newest = new Map<string, SimulatedImage>()
  const current = () => cluster.live().filter(({ isPassive }) => !isPassive)

  function run(): void {
    const target = `app${below(4)}:${below(2)}`
    const image = (below(2) === 0 && newest.get(target)) || cluster.build(target, 1 + below(isTight ? 60 : 3))
    const node = pick(cluster.live())
    newest.set(target, image)
    node.run(image)
    if (below(2) === 0) node.drain()
    if (!node.isPassive) used.add(image)
  }
  function collect(): void {
    const node = pick(cluster.live())
    node.drain()
    node.collect()
  }
  function replace(): void {
    pick(current()).stop()
    cluster.add()
  }
  async function restart(): Promise<void> {
    const [node, { copies }] = [pick(cluster.live()), cluster.counts]
    node.stop()
    await cluster.pass(30_000)
    node.start()
    await cluster.pass(minuteMs)
    if (!isTight) assert.equal(cluster.counts.copies, copies, 'a restart caused a copy')
  }
  function fillDisk(): void {
    for (const node of isTight ? [] : current()) node.otherBytes = 0
    pick(current()).otherBytes = 700 + below(250)
  }
  const wait = () => cluster.pass(dayMs, dayMs / 8)

  for (let step = 0; step < steps; step++) {
    await pick<() => unknown>([run, run, run, collect, replace, restart, fillDisk, wait])()
    await cluster.pass(minuteMs)
    for (const node of current()) assert.ok(node.keptBytes() <= diskBytes / 10, 'a budget is exceeded')
    for (const image of isTight ? [] : used)
      assert.ok(cluster.keepers(image).length >= 2, `${image.name} lacks a copy`)
    await cluster.pass(6000)
    for (const { name, digest } of newest.values()) {
      const names = cluster.live().flatMap((node) => node.images())
      if (!names.some((one) => one.name === name && one.target === digest)) continue
      assert.deepEqual(
        cluster.keptUnder(name).filter((one) => one !== digest),
        [],
        `a copy disputes ${name}`,
      )
    }
  }

  // By then, the running images have displaced the idle ones.
  await cluster.pass(2 * dayMs, 15 * minuteMs)
  const { copies } = cluster.counts
  await cluster.pass(dayMs, 15 * minuteMs)
  assert.equal(cluster.counts.copies, copies, 'the cluster does not settle')
  for (const image of used) assert.ok(cluster.keepers(image).length <= 2, 'a surplus remains')
  for (const node of cluster.live()) node.drain()
  await cluster.pass(37 * dayMs, dayMs)
  for (const node of cluster.live()) assert.equal(node.copies.size, 0, 'a copy outlasts the period')
}

for (const [title, isTight] of [
  ['every used image has two copies a minute after each event, and no old copy disputes a tag', false],
  ['full budgets and disks cause neither an eviction nor a cycle', true],
] as const) {
  it(`in random histories, ${title}`, async () => {
    for (let seed = simulationSeed(1); seed < simulationSeed(1) + runs; seed++)
      await runHistory(seed, isTight).catch((cause) => Promise.reject(new Error(`seed ${seed}`, { cause })))
  })
}
