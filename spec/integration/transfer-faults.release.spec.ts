import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { after, before, describe, it } from 'node:test'
import type { PeerView } from '../../lib/base/core/ops-view.ts'
import { namespaceNetwork, skipWithoutNamespaces } from '../support/cluster/namespaces.ts'
import type { CuttableNetwork } from '../support/cluster/network.ts'
import type { ClusterNode } from '../support/cluster/node-process.ts'
import { waitHolders } from '../support/cluster/views.ts'
import { type Cluster, createCluster, unchecked } from '../support/cluster.ts'
import { eventually } from '../support/eventually.ts'
import { measure } from '../support/limits.ts'
import { faults } from './transfer/faults.ts'
import { giveBlob, type SharedBlob } from './transfer/shared-blob.ts'
import { type Front, startFront } from './transfer/start-front.ts'

const sizeBytes = 128 * 2 ** 20
/** The links are slower than the nodes, so the requester uses all holders. */
const rate = '400mbit'
const holderCount = 4
/** Default of `registry.stallTimeout`. */
const stallTimeoutMs = 2000
/** Allows for a round trip and for a busy machine. */
const slackMs = 2000

/** A fault to inject, after this share of the body, into the busiest holder that is still healthy. */
type Step = readonly [share: number, hit: (holder: Front) => unknown]

/** Bytes sent from a node's network namespace. */
function sentBytes({ pid }: ClusterNode): number {
  if (pid === undefined) return 0
  const line = /^\s*eth0:(.*)$/m.exec(readFileSync(`/proc/${pid}/net/dev`, 'utf8'))?.[1] ?? ''
  return Number(line.trim().split(/\s+/)[8])
}

describe('a blob of 128 MiB from four holders', { skip: skipWithoutNamespaces() }, () => {
  let network: CuttableNetwork
  let cluster: Cluster
  let blob: SharedBlob
  let holders: readonly Front[]
  let undisturbedMs: number

  const requester = () => cluster.node(holderCount)

  async function pull(steps: readonly Step[] = []) {
    const waiting = [...steps]
    const hit: Front[] = []
    const done: Promise<unknown>[] = []
    const allSent = () => holders.map(({ node }) => sentBytes(node))
    let sentBefore = allSent()
    /** Undefined if no holder has sent data since the last fault, because the client is still reading buffered data. */
    const busiest = () => {
      const growth = allSent().map((bytes, index) =>
        hit.includes(holders[index] as Front) ? 0 : bytes - (sentBefore[index] ?? 0),
      )
      if (Math.max(...growth) <= 2 ** 20) return undefined
      sentBefore = allSent()
      return holders[growth.indexOf(Math.max(...growth))] as Front
    }
    const fetched = await requester().fetch(blob.path, {
      timeoutMs: 180_000,
      onBytes(bytes) {
        const [next] = waiting
        if (next === undefined) return
        const [share, step] = next
        if (bytes < share * sizeBytes) return
        const holder = busiest()
        if (holder === undefined) return
        waiting.shift()
        hit.push(holder)
        done.push(Promise.resolve(step(holder)))
      },
    })
    await Promise.all(done)
    assert.deepEqual(waiting, [], 'every fault came in the middle')
    return { ...fetched, hit }
  }

  async function pullsWell(...steps: readonly Step[]): Promise<readonly Front[]> {
    const { status, end, digest, durationMs, hit } = await pull(steps)
    assert.deepEqual({ status, end, digest }, { status: 200, end: 'complete', digest: blob.digest })
    const boundMs = 2 * undisturbedMs + steps.length * stallTimeoutMs + slackMs
    measure(`transfer with ${steps.length} faults (ms)`, durationMs, { atMost: boundMs }, undisturbedMs)
    return hit
  }

  const isolate = ({ node }: Front) => {
    const others = [...cluster.nodes.keys()].filter((index) => index !== node.index)
    return network.cut([others, [node.index]])
  }
  const stop = ({ node }: Front) => node.pause()
  const kill = (holder: Front) => Promise.all([holder.node.kill(), holder.kill()])

  /** Restores all holders. */
  async function mend(): Promise<void> {
    await network.heal()
    for (const holder of holders) {
      if (holder.node.running) holder.node.resume()
      else await Promise.all([holder.node.start(), holder.start()])
      holder.spoil('none')
    }
    const nodes = holders.map(({ node }) => node)
    await waitHolders([requester()], blob.digest, nodes, 30_000)
  }

  async function waitUntilNoneIsAvoided(): Promise<void> {
    const isClear = async () => (await requester().ops<PeerView[]>('peers')).every(({ avoided }) => !avoided)
    await eventually(isClear, { what: 'the penalties have ended', timeoutMs: 70_000 })
  }

  before(async () => {
    network = await namespaceNetwork(holderCount + 1, { rate })
    cluster = await createCluster({ settings: unchecked, nodes: holderCount + 1, network })
    const nodes = cluster.nodes.slice(0, holderCount)
    blob = await giveBlob(nodes, [requester()], sizeBytes)
    holders = await Promise.all(nodes.map((node) => startFront(cluster, node)))
    undisturbedMs = (await pull()).durationMs
  })
  after(async () => {
    for (const holder of holders ?? []) await holder.kill()
    await cluster?.[Symbol.asyncDispose]()
    await network?.[Symbol.asyncDispose]()
  })

  it('arrives intact when three holders in turn send faulty responses', async () => {
    const spoil = (index: number) => (holder: Front) => holder.spoil(faults[index] ?? 'none')
    const hit = await pullsWell([0.15, spoil(0)], [0.4, spoil(1)], [0.65, spoil(2)])
    await mend()
    await waitUntilNoneIsAvoided()
    assert.ok(hit.every(({ spoiled }) => spoiled > 0))
  })

  it('arrives intact when one holder slows down, one is paused, one is cut off, and the first is killed', async () => {
    const hit: Front[] = []
    const first =
      (disturb: (holder: Front) => unknown) =>
      (holder: Front): unknown => {
        hit.push(holder)
        return disturb(holder)
      }
    await pullsWell(
      [0.15, first((holder) => holder.spoil('sends 10 KB a second'))],
      [0.35, first(stop)],
      [0.55, first(isolate)],
      [0.8, () => kill(hit[0] as Front)],
    )
    await mend()
  })

  it('arrives intact when a holder is killed', async () => {
    await pullsWell([0.3, kill])
  })
})
