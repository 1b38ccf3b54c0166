import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, afterEach, before, describe, it } from 'node:test'
import { builtBin } from '../support/built.ts'
import { namespaceNetwork, skipWithoutNamespaces } from '../support/cluster/namespaces.ts'
import type { CuttableNetwork } from '../support/cluster/network.ts'
import type { ClusterNode } from '../support/cluster/node-process.ts'
import { putImage } from '../support/cluster/put-image.ts'
import { holdersOf, viewOf, waitHolders, waitState } from '../support/cluster/views.ts'
import { type Cluster, createCluster, type NodeConfigFile } from '../support/cluster.ts'
import { elapse } from '../support/elapse.ts'
import { eventually } from '../support/eventually.ts'
import { measure } from '../support/limits.ts'
import { buildImage, type PlatformImage } from '../support/oci-image.ts'

const nameOf = (repository: string) => `registry.test/${repository}:1`
const imageOf = (seed: string, sizeBytes = 50_000) => buildImage({ seed, layers: [{ sizeBytes }] })

/** A wait fails only after this time. The limits below are measured. */
const hangMs = 90_000
/** From the cut until a node is declared dead. The target is a p99 of 9 s with UDP and 50 nodes. */
const deadWithinMs = 45_000
/** The cut then lasts this much longer, which outlives every pending dial or request, so nothing heals by luck. */
const cutForMs = 10_000
/** From the moment a node is reachable again. The target is 10 s on idle CPUs. */
const backWithinMs = 20_000
/** The kernel refuses connections to a killed process immediately. The target is 2 s. */
const killedWithinMs = 15_000
/** Changes are published immediately, and the comparison every 30 s repairs a lost message. */
const toldWithinMs = 45_000
/** Allows one suspicion, seen by all nodes, from CPU starvation. Without indirect probes there would be a dozen. */
const maxLossReports = 6
const leftWithinMs = 10_000
/** The nodes' grace period only detects a hang, because the speed of the transfer depends on the machine's load. */
const shutdownGrace = `${hangMs}ms`
const transferWithinMs = 5_000
const largeBlobSizeBytes = 96 * 2 ** 20

describe('a cluster on a faulty network with a small MTU', { skip: skipWithoutNamespaces() }, () => {
  let network: CuttableNetwork
  let cluster: Cluster

  before(async () => {
    // The minimum MTU of IPv6 (RFC 8200 §5). No datagram may need more.
    network = await namespaceNetwork(4, { mtu: 1280 })
    // Configure no addresses, as most users do, so that each node follows those of its machine.
    const configure = ({ registry: _registry, p2p: _p2p, ...config }: NodeConfigFile) => ({
      ...config,
      shutdownGrace,
    })
    cluster = await createCluster({ nodes: 4, network, configure, bin: await builtBin() })
  })

  after(async () => {
    await cluster?.dispose()
    await network?.[Symbol.asyncDispose]()
  })

  // Every test starts with an intact network.
  afterEach(() => network.heal())

  async function untilState(
    viewers: readonly ClusterNode[],
    nodes: readonly ClusterNode[],
    state: Parameters<typeof waitState>[2],
    limitMs: number,
  ): Promise<number> {
    const waitedMs = await waitState(viewers, nodes, state, hangMs)
    measure(`until ${nodes.length} nodes are seen as ${state} (ms)`, waitedMs, { atMost: limitMs })
    return waitedMs
  }

  async function untilHolders(
    viewers: readonly ClusterNode[],
    name: string,
    holders: readonly ClusterNode[],
    limitMs: number,
  ): Promise<number> {
    const waitedMs = await waitHolders(viewers, name, holders, hangMs)
    measure(`until ${name} is announced (ms)`, waitedMs, { atMost: limitMs })
    return waitedMs
  }

  const pick = (...indexes: number[]): ClusterNode[] => indexes.map((index) => cluster.node(index))

  async function changesTo(nodes: readonly ClusterNode[], state: string): Promise<number> {
    const counts = nodes.map((node) => node.metric('starling_membership_changes_total', `to="${state}"`))
    return (await Promise.all(counts)).reduce<number>((sum, count) => sum + (count ?? 0), 0)
  }

  async function pulls(viewer: ClusterNode, repository: string, image: PlatformImage): Promise<boolean> {
    const { status, digest } = await viewer.fetch(
      `/v2/${repository}/blobs/${image.layers[0]?.digest}?ns=registry.test`,
    )
    return status === 200 && digest === image.layers[0]?.digest
  }

  /** Each scenario applies one fault to node 2 and another to node 3. */
  const changes: Readonly<Record<string, () => Promise<unknown>>> = {
    'changes its address and a firewall drops the connections of the other': async () => {
      await network.moveTo(2, 77)
      await network.forgetConnections(3)
    },
    'loses its link for a while and the other is also suspended': async () => {
      const cut = (isUp: boolean) => Promise.all([2, 3].map((index) => network.setLink(index, isUp)))
      await cut(false)
      cluster.node(3).pause()
      await elapse(cutForMs, 'the outage')
      await cut(true)
      cluster.node(3).resume()
    },
  }
  for (const [index, [what, change]] of Object.entries(changes).entries())
    it(`recovers two nodes when one ${what}`, async (t) => {
      const [all, changed, [other]] = [pick(0, 1, 2, 3), pick(2, 3), pick(0)]
      assert.ok(other)
      const put = async (holder: ClusterNode, when: string) => {
        const repository = `${when}-${index}-${holder.name}`
        const image = await imageOf(repository)
        await putImage(holder, nameOf(repository), image)
        return { holder, repository, image }
      }
      for (const { holder, repository, image } of await Promise.all(
        changed.map((one) => put(one, 'before')),
      )) {
        await untilHolders(all, nameOf(repository), [holder], toldWithinMs)
        assert.ok(await pulls(other, repository, image))
      }

      await change()
      const sinceMs = performance.now()
      const timeoutMs = hangMs
      const took = async (waiting: Promise<unknown>) => {
        await waiting
        return Math.round(performance.now() - sinceMs)
      }
      const images = await Promise.all([...changed, other].map((holder) => put(holder, 'after')))
      const isAt = async (viewer: ClusterNode, node: ClusterNode) =>
        (await viewOf(viewer, node))?.addresses.join() === `${network.addressOf(node.index)}:5001`
      const areThere = async () =>
        (await Promise.all(all.flatMap((viewer) => changed.map((node) => isAt(viewer, node))))).every(Boolean)
      const times = await Promise.all([
        took(waitState(all, all, 'alive', timeoutMs)),
        took(eventually(areThere, { timeoutMs, what: 'all know the addresses' })),
        ...images.map(({ holder, repository }) =>
          took(waitHolders(all, nameOf(repository), [holder], timeoutMs)),
        ),
        ...images.map(({ repository, image }) =>
          took(
            eventually(() => pulls(other, repository, image), { timeoutMs, what: `a pull of ${repository}` }),
          ),
        ),
      ])
      measure(`recovery when one node ${what} (ms)`, Math.max(...times), { atMost: backWithinMs })
      t.diagnostic(`alive, addresses, images of each known to all, pulled: ${times.join(', ')} ms`)
    })

  it('keeps all nodes alive through indirect probes when one direction of a link is cut', async (t) => {
    const all = pick(0, 1, 2, 3)
    const deaths = await changesTo(all, 'dead')
    const doubts = await changesTo(all, 'suspect')
    await network.cutOneWay(0, 1)
    // Node 0 receives the probes of node 1, but its responses are lost. Wait for many such losses.
    await eventually(async () => (await network.vanished(1)) >= 40, { timeoutMs: 40_000 })
    assert.equal(await changesTo(all, 'dead'), deaths)
    const doubted = (await changesTo(all, 'suspect')) - doubts
    t.diagnostic(`${doubted} suspicions`)
    measure('suspicions with a one-way cut', doubted, { atMost: maxLossReports })
    for (const [viewer, other] of [pick(0, 1), pick(1, 0)]) {
      assert.ok(viewer && other)
      const view = await viewOf(viewer, other)
      assert.ok(view?.state === 'alive' || view?.state === 'suspect', `${viewer.name}: ${view?.state}`)
    }
    await network.heal()
    await untilState(all, all, 'alive', backWithinMs)
  })

  it('keeps working on both sides of a partition, and merges the catalogs after it heals', async (t) => {
    const [left, right, all] = [pick(0, 1), pick(2, 3), pick(0, 1, 2, 3)]
    const [before, ofLeft, ofRight] = [nameOf('before'), nameOf('left'), nameOf('right')]
    await putImage(cluster.node(0), before, await imageOf('before'))
    await untilHolders(all, before, pick(0), toldWithinMs)
    const pids = all.map(({ pid }) => pid)

    await network.cut([
      [0, 1],
      [2, 3],
    ])
    const deadMs = await Promise.all([
      untilState(left, right, 'dead', deadWithinMs),
      untilState(right, left, 'dead', deadWithinMs),
    ])
    assert.deepEqual(await holdersOf(cluster.node(2), before), [], 'the dead are nobody to ask')
    await putImage(cluster.node(0), ofLeft, await imageOf('left'))
    await putImage(cluster.node(3), ofRight, await imageOf('right'))
    const toldMs = await Promise.all([
      untilHolders(left, ofLeft, pick(0), toldWithinMs),
      untilHolders(right, ofRight, pick(3), toldWithinMs),
    ])
    assert.deepEqual(await holdersOf(cluster.node(1), ofRight), [])
    assert.deepEqual(await holdersOf(cluster.node(2), ofLeft), [])

    await elapse(cutForMs, 'the outage')
    await network.heal()
    const healedMs = performance.now()
    await waitState(all, all, 'alive', hangMs)
    const wholeMs = performance.now() - healedMs
    await Promise.all([
      waitHolders(all, before, pick(0), hangMs),
      waitHolders(all, ofLeft, pick(0), hangMs),
      waitHolders(all, ofRight, pick(3), hangMs),
    ])
    measure('from healing to merged catalogs (ms)', performance.now() - healedMs, { atMost: backWithinMs })
    assert.deepEqual(
      all.map(({ pid }) => pid),
      pids,
      'nobody was restarted',
    )
    const [toLeft = 0, toRight = 0] = deadMs
    t.diagnostic(`told within the halves after ${toldMs.map(Math.round).join(' and ')} ms`)
    t.diagnostic(
      `dead after ${Math.round(toLeft)} and ${Math.round(toRight)} ms; whole ${Math.round(wholeMs)} ms after healing, catalogs after ${Math.round(performance.now() - healedMs)} ms`,
    )
  })

  it('declares a killed process dead, and accepts it with a new epoch after its restart', async (t) => {
    const [others, [killed]] = [pick(0, 1, 2), pick(3)]
    assert.ok(killed)
    const name = nameOf('restart')
    await putImage(killed, name, await imageOf('restart'))
    await untilHolders(others, name, [killed], toldWithinMs)
    const epochOf = async () => Number(await readFile(join(killed.dir, 'data', 'catalog-epoch'), 'utf8'))
    const [epoch, seen] = [await epochOf(), await viewOf(cluster.node(0), killed)]

    await killed.kill()
    const deadMs = await untilState(others, [killed], 'dead', killedWithinMs)
    assert.deepEqual(await holdersOf(cluster.node(0), name), [])

    await killed.start()
    const aliveMs = await untilState(others, [killed], 'alive', backWithinMs)
    await untilHolders(others, name, [killed], backWithinMs)
    assert.ok((await epochOf()) > epoch)
    const now = await viewOf(cluster.node(0), killed)
    assert.equal(now?.peerId, seen?.peerId)
    assert.ok((now?.incarnation ?? 0) > (seen?.incarnation ?? 0))
    t.diagnostic(`dead after ${Math.round(deadMs)} ms, alive ${Math.round(aliveMs)} ms after it was ready`)
  })

  it('sees a graceful leave immediately, while a running transfer finishes within the grace period', async (t) => {
    const [others, [leaver]] = [pick(0, 1, 2), pick(3)]
    assert.ok(leaver)
    const image: PlatformImage = await imageOf('goodbye', largeBlobSizeBytes)
    await putImage(leaver, nameOf('goodbye'), image)
    await waitHolders([leaver], nameOf('goodbye'), [leaver], 10_000)
    const layer = image.layers[0]
    assert.ok(layer)
    const begun = Promise.withResolvers<void>()
    const goOn = Promise.withResolvers<void>()
    // The client pauses in a blob that is far larger than the socket buffers.
    const transfer = leaver.fetch(`/v2/goodbye/blobs/${layer.digest}?ns=registry.test`, {
      onBytes: () => {
        begun.resolve()
        return goOn.promise
      },
    })
    await begun.promise
    const stoppedMs = performance.now()
    const ended = leaver.stop(hangMs)
    const leftMs = await untilState(others, [leaver], 'left', leftWithinMs)
    assert.ok(leaver.running, 'the transfer holds it up')
    goOn.resolve()
    const { status, end, bytes, digest } = await transfer
    assert.deepEqual([status, end, bytes, digest], [200, 'complete', layer.size, layer.digest])
    measure('transfer during a shutdown (ms)', performance.now() - stoppedMs, { below: transferWithinMs })
    assert.equal(await ended, 0)
    const endedMs = performance.now() - stoppedMs
    measure('shutdown (ms)', endedMs, { below: transferWithinMs + 10_000 })
    for (const node of others) assert.equal((await viewOf(node, leaver))?.state, 'left')
    t.diagnostic(`left after ${Math.round(leftMs)} ms, ended after ${Math.round(endedMs)} ms`)
  })

  it('loses no member when all datagrams are dropped, and detects a killed process over TCP', async (t) => {
    const [all, others, [killed]] = [pick(0, 1, 2), pick(0, 1), pick(2)]
    assert.ok(killed)
    const deaths = await changesTo(all, 'dead')
    await network.blockUdp()
    const isNoticed = (node: ClusterNode) =>
      node.logs().some(({ msg }) => msg.startsWith('membership is using TCP only'))
    await eventually(() => all.every(isNoticed), { timeoutMs: 60_000, what: 'all nodes fall back to TCP' })
    await untilState(all, all, 'alive', backWithinMs)
    assert.equal(await changesTo(all, 'dead'), deaths)
    await killed.kill()
    const deadMs = await untilState(others, [killed], 'dead', killedWithinMs)
    t.diagnostic(`dead after ${Math.round(deadMs)} ms`)
    await killed.start()
    await untilState(all, all, 'alive', backWithinMs)
  })
})
