import assert from 'node:assert/strict'
import { readFile, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { PeerView, StatusView } from '../../lib/base/core/ops-view.ts'
import type { PeerId } from '../../lib/base/core/peer-id.ts'
import { formatRevocations, signRevocation } from '../../lib/cluster/trust/revocation-list.ts'
import { builtBin } from '../support/built.ts'
import type { ClusterNode } from '../support/cluster/node-process.ts'
import { putImage } from '../support/cluster/put-image.ts'
import { fetchRegistry } from '../support/cluster/registry-client.ts'
import { holdersOf, viewOf, waitHolders, waitState } from '../support/cluster/views.ts'
import { type Cluster, createCluster } from '../support/cluster.ts'
import { eventually } from '../support/eventually.ts'
import { buildImage } from '../support/oci-image.ts'

const imageName = 'registry.test/team/app:1'
const opsPort = 9346

let cluster: Cluster
let revoked: ClusterNode
let others: readonly ClusterNode[]

const listOf = (node: ClusterNode) => join(node.trustDir, 'revocations.json')

describe('a revoked node', () => {
  before(async () => {
    cluster = await createCluster({
      nodes: 5,
      bin: await builtBin(),
      configure(config) {
        const { listen } = config.p2p as { listen: string }
        return {
          ...config,
          ops: { ...(config.ops as object), listen: listen.replace(/\d+$/, String(opsPort)) },
        }
      },
    })
    revoked = cluster.node(4)
    others = cluster.nodes.slice(0, 4)
    const image = await buildImage({ seed: 'revocation', layers: [{ sizeBytes: 100_000 }] })
    await putImage(revoked, imageName, image)
    await putImage(cluster.node(0), imageName, image)
    await waitHolders(cluster.nodes, imageName, [cluster.node(0), revoked], 15_000)
  })
  after(() => cluster?.dispose())

  it('is rejected by all peers after one of them is notified, including a peer that was offline', async () => {
    const away = cluster.node(3)
    const here = others.slice(0, 3)
    await away.stop()
    const read = (file: string) => readFile(join(cluster.trustDir, 'ca', file), 'utf8')
    const serverCa = { certPem: await read('server-ca.crt'), keyPem: await read('server-ca.key') }
    const peerId = (await viewOf(here[0]!, revoked))?.peerId as PeerId
    const entry = signRevocation({ name: revoked.name, peerId, revokedMs: Date.now() + 3_600_000 }, serverCa)
    await writeFile(listOf(here[0]!), formatRevocations([entry]))
    const tookMs = await waitState(here, [revoked], 'left', 20_000)
    process.stdout.write(
      `# revoked on all nodes after ${Math.round(tookMs)} ms, including up to 2 s of file polling\n`,
    )
    for (const node of here) {
      assert.deepEqual(await holdersOf(node, imageName), [cluster.node(0).name])
    }
    const hasList = async (node: ClusterNode) =>
      (await readFile(listOf(node), 'utf8').catch(() => '')).includes(peerId)
    await eventually(async () => (await Promise.all(here.map(hasList))).every(Boolean), {
      timeoutMs: 10_000,
      what: 'the list on each node',
    })
    assert.equal((await stat(listOf(here[1]!))).mode & 0o777, 0o600)
    await away.start()
    await waitState([away], [revoked], 'left', 30_000).catch(async (error) => {
      const known = await viewOf(away, revoked)
      if (known !== undefined) throw error
    })
    await eventually(() => hasList(away), { timeoutMs: 20_000, what: 'the list on the node that was away' })
    assert.deepEqual(await holdersOf(away, imageName), [cluster.node(0).name])
  })

  it('gets 403 from the registry and ops APIs of its peers, and cannot rejoin', async () => {
    const read = (file: string) => readFile(join(revoked.trustDir, file), 'utf8')
    const [ca, cert, key] = await Promise.all(['server-ca.crt', 'client.crt', 'client.key'].map(read))
    for (const node of others) {
      for (const url of [`${node.registryUrl}/v2/`, `https://${node.address}:${opsPort}/api/v1/status`]) {
        const answer = await fetchRegistry(new URL(url), { ca: ca!, cert: cert!, key: key! })
        assert.equal(answer.status, 403, url)
        assert.match(answer.body?.toString() ?? '', /was revoked/)
      }
    }
    const refusals = async (node: ClusterNode) =>
      (await node.metric('starling_attestation_refused_total', 'reason="revoked"')) ?? 0
    await eventually(async () => (await Promise.all(others.map(refusals))).some((count) => count > 0), {
      timeoutMs: 60_000,
      intervalMs: 250,
      what: 'the revoked node reconnects and is rejected',
    })
    for (const node of others) {
      const view = (await node.ops<PeerView[]>('peers')).find(({ name }) => name === revoked.name)
      assert.notEqual(view?.state, 'alive', node.name)
    }
    assert.deepEqual((await others[0]!.ops<StatusView>('status')).problems, [])
  })
})
