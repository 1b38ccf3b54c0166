import assert from 'node:assert/strict'
import { it } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { seededRng, simulationSeed } from '../../../sim/random.ts'
import { dayMs, minuteMs, SimulatedCluster } from './simulated-cluster.ts'
import type { SimulatedNode } from './simulated-node.ts'
import { start } from './start.ts'

const runs = Number(process.env.STARLING_SIM_RUNS ?? 6)

function outcomeOf({ copies, marks, useMarks, reconciler, losses }: SimulatedNode) {
  const sorted = (items: Iterable<unknown> = []) => Array.from(items, (item) => JSON.stringify(item)).sort()
  const { usedBytes, ...state } = reconciler?.state() ?? { short: [] }
  // An image that comes from a copy's record also has the copy's own fields, which are no part of a `KeptImage`.
  const short = state.short.map((one) => ({
    ...one,
    image: { ...one.image, reason: undefined, untilMs: undefined },
  }))
  return [copies, marks, useMarks, short, [usedBytes], losses?.list(), losses?.vanished()].map(sorted)
}

/** Yields the state of every node after each random event. */
async function* history(seed: number, plansCompletely: boolean) {
  const rng = seededRng(seed)
  const below = (limit: number) => Math.floor(rng.next() * limit)
  const pick = <T>(items: readonly T[]) => items[below(items.length)] as T
  // Requests arrive after all plans of a step, however many images those cover.
  const cluster = Object.assign(new SimulatedCluster(), { plansCompletely, deliver: () => setImmediate() })
  for (let index = 0; index < 4; index++)
    cluster.add({ ageMs: below(9) * dayMs, isPassive: index === 0 && seed % 2 === 0 })
  const build = () => cluster.build(`app${below(4)}:${below(2)}`, 1 + below(40))
  const events: ((node: SimulatedNode) => unknown)[] = [
    (node) => node.run(build()),
    (node) => node.run(build()),
    (node) => node.run(pick([...cluster.images.values()]) ?? build()),
    (node) => node.pull(build()),
    (node) => node.drain(),
    (node) => node.collect(),
    (node) => node.copies.delete(pick([...node.copies.keys()].sort())) && node.storeChanged(),
    (node) => (node.isUp ? node.stop() : node.start()),
    (node) => Object.assign(node, { isListingBroken: below(2) === 0 }).reportUse(),
    (node) => Object.assign(node, { isKubeletLate: true, otherBytes: pick([0, 700]) }),
  ]
  for (let step = 0; step < 40; step++) {
    pick(events)(pick(cluster.nodes))
    await cluster.pass(pick([2000, 10_000, minuteMs]))
    yield cluster.live().map(outcomeOf)
  }
}

it('in random histories, planning only the affected images gives the results of complete plans', async () => {
  for (let seed = simulationSeed(1); seed < simulationSeed(1) + runs; seed++) {
    const complete = await Array.fromAsync(history(seed, true))
    for await (const outcome of history(seed, false))
      assert.deepEqual({ seed, outcome }, { seed, outcome: complete.shift() })
  }
})

it('a deployment looks up no mark of an earlier application', async (t) => {
  const { cluster, job, copiesOf } = start(3)
  await job(cluster.build('earlier:1'))
  // Every node then has the common layer.
  const service = cluster.build('service:1')
  for (const node of cluster.nodes) node.run(service)
  await cluster.pass(minuteMs)
  const [viewOf, texts] = [cluster.viewOf.bind(cluster), [] as string[]]
  t.mock.method(cluster, 'viewOf', (node: SimulatedNode) => ({
    ...viewOf(node),
    marked(mark: Parameters<ReturnType<typeof viewOf>['marked']>[0]) {
      texts.push(mark.text)
      return viewOf(node).marked(mark)
    },
  }))
  assert.deepEqual(copiesOf(await job(cluster.build('later:1'))), [2])
  assert.deepEqual(
    ['later@', 'earlier@'].map((name) => texts.some((text) => text.includes(name))),
    [true, false],
  )
})

it('the record of an image in use does not lapse while its first copy is written', async () => {
  const { cluster, first, copiesOf } = start(1)
  const write = Promise.withResolvers<void>()
  cluster.write = write.promise
  const image = cluster.build('app:1')
  first.run(image)
  await cluster.pass(2000)
  const { useMarks } = first
  await cluster.pass(minuteMs)
  assert.deepEqual([first.useMarks, copiesOf(image)], [useMarks, [0]])
  write.resolve()
  await cluster.pass(minuteMs)
  assert.deepEqual([first.useMarks.length, copiesOf(image)], [useMarks.length - 1, [1]])
})

it('any plan masks a copy that has become private without a change of the catalog', async () => {
  const { cluster, first, job } = start(2)
  await job(cluster.build('app:1'))
  await cluster.pass(minuteMs)
  const { renewals } = cluster.counts
  cluster.isPrivate = true
  first.reportUse()
  await cluster.pass(2000)
  assert.equal(cluster.counts.renewals, renewals + 1)
})
