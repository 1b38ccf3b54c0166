import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { ClusterHealthView } from '../../lib/base/core/activity-view.ts'
import type { PeerView, StatusView } from '../../lib/base/core/ops-view.ts'
import { namespaceNetwork, skipWithoutNamespaces } from '../support/cluster/namespaces.ts'
import type { CuttableNetwork } from '../support/cluster/network.ts'
import type { ClusterNode } from '../support/cluster/node-process.ts'
import { putImage } from '../support/cluster/put-image.ts'
import { waitHolders } from '../support/cluster/views.ts'
import { type NodeConfigFile, type NodePlace, withCluster } from '../support/cluster.ts'
import { eventually, repeatUntil } from '../support/eventually.ts'
import { buildImage } from '../support/oci-image.ts'
import { hasProblem } from '../support/problems.ts'
import { runOrFail, runToEnd } from '../support/processes.ts'
import { starlingBin } from '../support/starling-program.ts'

const withinMs = 30_000
const name = 'registry.test/app:1'
const everywhere = '10.0.2.15'

/** A typical configuration, with no addresses except the bootstrap peers. */
function plain({ registry: _registry, p2p: _p2p, ...config }: NodeConfigFile): NodeConfigFile {
  return config
}

function inside(network: CuttableNetwork, index: number, file: string, ...args: string[]) {
  const [command, ...rest] = network.commandFor(index, file, args)
  return runOrFail(command, rest)
}

function starling(network: CuttableNetwork, node: ClusterNode, ...args: string[]) {
  const given = [starlingBin, ...args, '--config', node.configFile]
  const [command, ...rest] = network.commandFor(node.index, process.execPath, given)
  return runToEnd(command, rest, { timeoutMs: 60_000 })
}

async function offer(
  holder: ClusterNode,
  nodes: readonly ClusterNode[],
): Promise<Awaited<ReturnType<typeof buildImage>>> {
  const image = await buildImage({ seed: 'addresses', layers: [{ sizeBytes: 200_000 }] })
  await putImage(holder, name, image)
  await waitHolders(nodes, name, [holder], withinMs)
  return image
}

async function assertPulls(network: CuttableNetwork, node: ClusterNode): Promise<void> {
  await starling(network, node, 'configure')
  const pulled = await starling(network, node, 'pull', name)
  assert.equal(pulled.code, 0, pulled.stderr)
  const checked = await starling(network, node, 'check')
  assert.match(checked.stdout, /other nodes over TCP +ok/)
}

describe('node addresses', { skip: skipWithoutNamespaces() }, () => {
  it('an address that every machine has is never used for a peer, even if the peer lists it first', async () => {
    await using network = await namespaceNetwork(2)
    for (const index of [0, 1]) {
      await inside(network, index, 'ip', 'link', 'add', 'same0', 'type', 'bridge')
      await inside(network, index, 'ip', 'address', 'add', `${everywhere}/24`, 'dev', 'same0')
      await inside(network, index, 'ip', 'link', 'set', 'same0', 'up')
    }
    // The first node advertises the shared address first, as the first release does.
    const configure = (config: NodeConfigFile, { index, address }: NodePlace) => ({
      ...plain(config),
      ...(index === 0 ? { p2p: { advertise: [everywhere, address] } } : {}),
    })
    await withCluster({ nodes: 2, network, configure }, async ({ nodes, node }) => {
      await offer(node(0), nodes)
      const seen = (await node(1).ops<PeerView[]>('peers')).find((peer) => peer.name === node(0).name)
      assert.equal(seen?.addresses[0], `${everywhere}:5001`)
      await assertPulls(network, node(1))
    })
  })

  it('holders behind a firewall are avoided and reported, but remain the last resort without a registry', async () => {
    await using network = await namespaceNetwork(3)
    await withCluster({ nodes: 3, network, configure: plain }, async ({ nodes, node }) => {
      const image = await offer(node(0), nodes)
      await putImage(node(1), name, image)
      await waitHolders(nodes, name, [node(0), node(1)], withinMs)
      for (const index of [0, 1]) {
        const rules =
          'table inet closed { chain c { type filter hook input priority 0; tcp dport 6443 drop; }; }'
        await inside(network, index, 'nft', rules)
      }
      // The cluster's health shows the firewall before any pull. The viewer's own port is closed, too.
      const { health, nodes: reports } = await node(0).ops<ClusterHealthView>('cluster')
      assert.deepEqual([health, reports[0]?.problems[0]?.code], ['error', 'PEER_PORT_BLOCKED'])

      const asked = () => node(2).fetch(`/v2/app/blobs/${image.layers[0]?.digest}?ns=registry.test`)
      const areUnresponsive = async () => {
        assert.equal((await asked()).status, 404)
        const peers = await node(2).ops<PeerView[]>('peers')
        return peers.every(({ self, avoided }) => self || avoided?.cause === 'unresponsive')
      }
      await repeatUntil(areUnresponsive, { timeoutMs: withinMs })
      const status = () => node(2).ops<StatusView>('status')
      assert.ok(hasProblem(await status(), 'PEER_PORT_BLOCKED', 'node-', 'open TCP 6443'))

      // The problem clears without a further pull.
      for (const index of [0, 1]) await inside(network, index, 'nft', 'delete table inet closed')
      await eventually(async () => !hasProblem(await status(), 'PEER_PORT_BLOCKED'), { timeoutMs: 15_000 })
      assert.equal((await asked()).status, 200)
    })
  })

  it('status reports an interface MTU that exceeds the MTU of the network', async () => {
    await using network = await namespaceNetwork(2)
    for (const index of [0, 1]) await inside(network, index, 'ip', 'link', 'set', 'eth0', 'mtu', '9000')
    await withCluster({ nodes: 2, network, started: 0, configure: plain }, async ({ nodes }) => {
      await Promise.all(nodes.map((node) => node.start(withinMs)))
      const isTold = async (node: ClusterNode) =>
        hasProblem(await node.ops<StatusView>('status'), 'PEER_MTU_MISMATCH')
      await eventually(async () => (await Promise.all(nodes.map(isTold))).every(Boolean), {
        timeoutMs: withinMs,
      })
    })
  })

  it('IPv6-only nodes share images', async () => {
    await using network = await namespaceNetwork(2)
    const at = (index: number) => `fd00:5741::${index + 1}`
    for (const index of [0, 1]) {
      await inside(network, index, 'ip', 'address', 'add', `${at(index)}/64`, 'dev', 'eth0', 'nodad')
      await inside(network, index, 'ip', 'address', 'del', `${network.addressOf(index)}/24`, 'dev', 'eth0')
    }
    const bootstrapOf = () => [0, 1].map((index) => `[${at(index)}]:5001`)
    await withCluster({ nodes: 2, network, bootstrapOf, configure: plain }, async ({ nodes, node }) => {
      await offer(node(0), nodes)
      await assertPulls(network, node(1))
    })
  })
})
