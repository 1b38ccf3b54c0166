import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { parse } from 'yaml'
import type { ExplainView } from '../../lib/base/core/activity-view.ts'
import { startRealContract } from '../mirror/access/histories/contract/real-world.ts'
import { runContractHistory } from '../mirror/access/histories/contract/run.ts'
import {
  failureSamples,
  outageSamples,
  samples,
  slowCacheSample,
  tagSamples,
  withdrawalSample,
} from '../mirror/access/histories/contract/samples.ts'
import type { Step } from '../mirror/access/histories/contract/steps.ts'
import { describeFinding } from '../mirror/access/histories/run.ts'
import { simulationSeed } from '../sim/random.ts'
import { eventually } from '../support/eventually.ts'
import { buildImage } from '../support/oci-image.ts'
import { skipLab } from './containerd-lab.ts'

describe('pulls with real containerd, compared with a node without Starling', { skip: skipLab }, () => {
  let world: Awaited<ReturnType<typeof startRealContract>>
  before(async () => {
    world = await startRealContract()
  })
  after(() => world?.[Symbol.asyncDispose]())

  async function run(seed: number, steps: number | readonly Step[], runsContainers = false): Promise<void> {
    const finding = await runContractHistory(world, { seed, steps, checksPerStep: 1, runsContainers })
    if (finding !== undefined) assert.fail(describeFinding('credentials', seed, finding))
  }

  // Each kept build takes seconds, so only the outages run containers. The next test repeats them without.
  for (const [index, [title, steps]] of Object.entries({ ...samples, ...tagSamples }).entries())
    it(`keep the contract ${title}`, () => run(1_000_000 + index, steps, title in outageSamples))

  for (const [index, [title, steps]] of Object.entries(failureSamples).entries())
    it(`keep the contract ${title}`, () => run(4_000_000 + index, steps))

  it('keep the contract with a slow cache before a dead registry', () => run(5_000_000, slowCacheSample))

  it('keep the contract through a block, a declared outage, a healthy minute and a refusal', () =>
    run(6_000_000, withdrawalSample))

  it('keep the contract in outages without a second entry in hosts.toml', async (t) => {
    world.layout.hasSecondEntry = false
    t.after(() => Object.assign(world.layout, { hasSecondEntry: true }))
    for (const [index, steps] of Object.values(outageSamples).entries()) await run(2_000_000 + index, steps)
  })

  it('keep the contract when only kept copies remain in an outage', () => {
    const names = (['open/web', 'team/shop'] as const).map((repository) => ({ repository, tag: 'latest' }))
    const steps: Step[] = [
      ...names.flatMap((name): Step[] => [
        { type: 'push', ...name, build: 0 },
        { type: 'pull', ...name, node: 0, hasCredentials: true },
        { type: 'evict', repository: name.repository, build: 0, node: 0 },
      ]),
      { type: 'registry', state: 'failing' },
      ...names.map((name): Step => ({ type: 'pull', ...name, node: 1, hasCredentials: false })),
    ]
    return run(3_000_000, steps, true)
  })

  it('keep the contract through a generated history', () => run(simulationSeed(1), 16))

  it('check stored grants without a basis again once the registry responds, and explain their basis', async () => {
    const { upstreams, lab, registry } = world
    const holder = lab.node(0).starling
    const [open, closed] = [`${registry}/open/old:1`, `${registry}/team/old:1`]
    const basisOf = async (name: string, node = 0) =>
      (await lab.node(node).starling.ops<ExplainView>(`explain/${name}`)).basis
    const waiting = { timeoutMs: 90_000, intervalMs: 250 }
    const manifests: unknown[] = []
    for (const repository of ['open/old', 'team/old']) {
      const image = await buildImage({ seed: repository, layers: [{ sizeBytes: 500 }] })
      upstreams.push(repository, '1', image)
      // A row as in the recorded evidence of 7e43d5e8, from an endpoint that is gone.
      manifests.push([
        `${registry}/${repository} ${image.root.digest}`,
        true,
        Date.now(),
        true,
        '5be6e100',
        null,
      ])
    }
    upstreams.state.registry = 'up'
    await world.setEndpoints('registry')
    for (const name of [open, closed]) assert.ok(await world.pull(0, name, true))

    // The upgrade happens in an outage.
    await holder.stop()
    upstreams.state.registry = 'failing'
    const { dataDir } = parse(await readFile(holder.configFile, 'utf8'))
    await writeFile(join(dataDir, 'public-images'), JSON.stringify({ version: 1, manifests }))
    await world.restart(0)
    await eventually(async () => (await basisOf(open, 1))?.kind === 'provisional', waiting)
    assert.ok(await world.pull(1, open, false))

    upstreams.state.registry = 'up'
    await holder.stop()
    await holder.start()
    await eventually(
      async () => (await basisOf(open))?.kind === 'endpoint' && !(await basisOf(closed, 2)),
      waiting,
    )
    assert.deepEqual(await basisOf(open), { kind: 'endpoint', name: `${upstreams.urlOf('registry')}/v2` })
    assert.equal(await world.pull(2, closed, false), undefined)
  })
})
