import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { setTimeout as delay } from 'node:timers/promises'
import { startRealContract } from '../mirror/access/histories/contract/real-world.ts'
import { runContractHistory } from '../mirror/access/histories/contract/run.ts'
import { failureSamples, samples, tagSamples } from '../mirror/access/histories/contract/samples.ts'
import type { Step } from '../mirror/access/histories/contract/steps.ts'
import { describeFinding } from '../mirror/access/histories/run.ts'
import { fastestSnapshotter } from '../support/containerd.ts'
import { installedSettings } from '../support/installed.ts'
import { prefetchesOn, skipPrefetch, startKubelets, startPodApis } from './prefetch-lab.ts'
import { setPrivate } from './private-lab.ts'

/** Lets an update reach the other nodes before the history continues. The contract must hold either way. */
const prefetchMs = 2000

describe('pulls with prefetch, compared with a node without Starling', { skip: skipPrefetch }, () => {
  const undo = new AsyncDisposableStack()
  let world: Awaited<ReturnType<typeof startRealContract>>
  /** The builds that some node has unpacked ahead of a pull. */
  const prefetched = new Set<string>()

  before(async () => {
    const { apis, options } = await startPodApis(undo, 3)
    world = undo.use(
      await startRealContract(undefined, {
        ...options,
        smallMib: 200,
        snapshotter: fastestSnapshotter(),
      }),
    )
    const runPod = await startKubelets(undo, world.lab, apis)
    for (const { starling } of world.lab.nodes)
      await setPrivate(starling, installedSettings.private, {
        ...installedSettings,
        prefetch: { enabled: true },
      })
    const { run } = world
    let revisions = 0
    // Every container is also an update of one DaemonSet, whichever repository the other nodes run.
    world.run = async (node, name) => {
      await run(node, name)
      await runPod(node, { images: [name], revision: String(++revisions), pullPolicy: 'Always' }, true)
      await delay(prefetchMs)
      for (const { reference, state } of (await Promise.all(world.lab.nodes.map(prefetchesOn))).flat())
        if (state === 'ready') prefetched.add(reference)
    }
  })
  after(() => undo.disposeAsync())

  async function check(seed: number, steps: readonly Step[]): Promise<void> {
    const finding = await runContractHistory(world, { seed, steps, checksPerStep: 1, runsContainers: true })
    if (finding !== undefined) assert.fail(describeFinding('credentials', seed, finding))
  }

  for (const [index, repository] of (['team/shop', 'open/web'] as const).entries())
    it(`keep the contract on a node that has prefetched ${repository}`, async () => {
      const name = { repository, tag: 'latest' }
      const pull = (by: { node: number; hasCredentials: boolean }): Step => ({
        type: 'pull',
        ...name,
        ...by,
      })
      await check(4_000_000 + index, [
        { type: 'push', ...name, build: 0 },
        pull({ node: 1, hasCredentials: true }),
        { type: 'push', ...name, build: 1 },
        pull({ node: 0, hasCredentials: true }),
        pull({ node: 1, hasCredentials: false }),
        { type: 'registry', state: 'failing' },
        pull({ node: 1, hasCredentials: false }),
        { type: 'registry', state: 'up' },
        { type: 'push', ...name, build: 0 },
        pull({ node: 1, hasCredentials: true }),
      ])
      assert.ok(
        [...prefetched].some((reference) => reference.includes(repository)),
        [...prefetched].join(),
      )
    })

  for (const [index, [title, steps]] of Object.entries({
    ...samples,
    ...tagSamples,
    ...failureSamples,
  }).entries())
    it(`keep the contract ${title}`, () => check(5_000_000 + index, steps))
})
