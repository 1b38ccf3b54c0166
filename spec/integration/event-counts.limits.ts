import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { median } from '../bench/support/statistics.ts'
import { readmeSettings } from '../robustness/testbed.ts'
import { measure } from '../support/limits.ts'
import { realisticImage } from '../support/realistic-image.ts'
import { tempFolder } from '../support/temp-folder.ts'
import { type Lab, type LabNode, registry, skipLab, startLab, waitHolders } from './containerd-lab.ts'
import { kubeletPull } from './cri-rollout.ts'

const kinds = ['requeues', 'datagrams', 'threadMessages', 'grpcCalls'] as const
type Counts = Record<(typeof kinds)[number], number>

const layerCount = 30
const rollouts = 5
/** A node's events per second that do not depend on layers, so that a busy machine's longer pulls count the same. */
const background: Counts = { requeues: 0, datagrams: 2, threadMessages: 3, grpcCalls: 0.25 }

/** A node's CPU time follows the number of these events, and their counts vary far less than times do. */
function countEvents(options: Parameters<typeof startLab>[0]): void {
  const cleanup = new AsyncDisposableStack()
  let lab: Lab
  let eventsDir: string

  before(async () => {
    eventsDir = cleanup.use(await tempFolder('events')).path
    process.env.EVENTS_DIR = eventsDir
    process.env.NODE_OPTIONS = `--import ${import.meta.resolve('../support/count-events.ts')}`
    lab = cleanup.use(await startLab({ nodes: 4, cri: true, snapshotter: 'overlayfs', ...options }))
    await lab.cluster.waitWhole()
  })
  after(() => cleanup.disposeAsync())

  async function count(): Promise<Counts> {
    const counts: Counts = { requeues: 0, datagrams: 0, threadMessages: 0, grpcCalls: 0 }
    for (const { starling } of lab.nodes) {
      const letters = await readFile(join(eventsDir, String(starling.pid)), 'latin1')
      counts.threadMessages += letters.split('m').length - 1
      counts.grpcCalls += letters.split('g').length - 1
      counts.datagrams += (await starling.metric('starling_datagrams_sent_total')) ?? 0
      counts.requeues += starling.logs().filter(({ reasonCode }) => reasonCode === 'requeued').length
    }
    return counts
  }

  /** Counts the events of all nodes until the image is announced, and divides them by the pulled layers. */
  async function pull(
    seed: string,
    holders: readonly LabNode[],
    pullers: readonly LabNode[],
  ): Promise<Counts> {
    const name = `${registry}/counted/app:${seed}`
    const image = await realisticImage({
      seed,
      layerCount,
      sizeBytes: layerCount * 200 * 1024,
      sizes: 'even',
    })
    await lab.push(`counted/app:${seed}`, image)
    const announced = async (nodes: readonly LabNode[]) => {
      const names = nodes.map(({ starling }) => starling.name)
      for (const { starling } of pullers) await waitHolders(starling, name, names)
    }
    for (const holder of holders) await kubeletPull(holder, name)
    await announced(holders)
    const counts = await count()
    const startedMs = performance.now()
    await Promise.all(pullers.map((node) => kubeletPull(node, name)))
    await announced([...holders, ...pullers])
    const end = await count()
    const nodeSeconds = (lab.nodes.length * (performance.now() - startedMs)) / 1000
    for (const kind of kinds)
      counts[kind] = (end[kind] - counts[kind] - background[kind] * nodeSeconds) / layerCount / pullers.length
    assert.ok(end.threadMessages > 0 && end.grpcCalls > 0 && end.datagrams > 0, 'the counters work')
    return counts
  }

  function measureAll(path: string, limits: Counts, counts: Counts): void {
    for (const kind of kinds)
      measure(`${kind} per layer, ${path}, ${options?.registryKind ?? 'open'} registry`, counts[kind], {
        atMost: limits[kind],
      })
  }

  // A leader that waits for a core can lose followers, which then claim each layer. Single rollouts therefore vary,
  // and the spec sim/slow-nodes checks each one for requeues in virtual time.
  it(`are few in the median of ${rollouts} rollouts of small layers`, async () => {
    const results: Counts[] = []
    for (let round = 0; round < rollouts; round++) results.push(await pull(`rollout-${round}`, [], lab.nodes))
    const medians = Object.fromEntries(kinds.map((kind) => [kind, median(results.map((one) => one[kind]))]))
    measureAll(
      'rollout',
      { requeues: 0, datagrams: 2, threadMessages: 7.5, grpcCalls: 0.6 },
      medians as Counts,
    )
  })

  it('are few on the path from a holder', async () =>
    measureAll(
      'holder',
      { requeues: 0, datagrams: 0.5, threadMessages: 7, grpcCalls: 0.4 },
      await pull('holder', [lab.node(0)], [lab.node(1)]),
    ))
}

describe('the events for each layer that a node pulls', { skip: skipLab }, () => {
  describe('with default settings', () => countEvents({}))
  describe("of a private image, with the README's settings", () =>
    countEvents({ registryKind: 'token', configure: (config) => ({ ...config, ...readmeSettings }) }))
})
