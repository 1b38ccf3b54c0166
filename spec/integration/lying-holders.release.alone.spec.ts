// Runs alone: the load of other files changes which holder serves a piece.

import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import type { Digest } from '../../lib/base/core/digest.ts'
import type { PeerView, StatusView, WhereView } from '../../lib/base/core/ops-view.ts'
import type { ProblemCode } from '../../lib/base/core/problems.ts'
import type { ClusterNode } from '../support/cluster/node-process.ts'
import { putImage } from '../support/cluster/put-image.ts'
import type { Fetched } from '../support/cluster/registry-client.ts'
import { waitHolders } from '../support/cluster/views.ts'
import { type Cluster, createCluster, unchecked } from '../support/cluster.ts'
import { eventually, repeatUntil } from '../support/eventually.ts'
import { buildArtifact } from '../support/oci-image.ts'
import { hasProblem } from '../support/problems.ts'
import { flipBit, makeLiar, mapOnce, mendLiar } from './lying/tamper.ts'
import { blobFile } from './transfer/shared-blob.ts'

/** Large enough to be fetched from several holders concurrently. */
const sizeBytes = 12 * 2 ** 20 + 11
const pieceBytes = 2 ** 20
const holders = [0, 1, 2, 3] as const

describe('holders that serve a corrupt byte', () => {
  let cluster: Cluster
  const requester = (): ClusterNode => cluster.node(4)

  before(async () => {
    cluster = await createCluster({
      settings: unchecked,
      nodes: 5,
      configure: (config) => ({ ...config, auditInterval: '2s' }),
    })
  })
  after(() => cluster?.[Symbol.asyncDispose]())

  const pathOf = (digest: Digest) => `/v2/team/app/blobs/${digest}?ns=registry.test`

  /** Adds a new blob to these nodes. All except `liar` compute its chunk map. */
  async function give(seed: string, indexes: readonly number[], liar?: ClusterNode): Promise<Digest> {
    const image = await buildArtifact({ seed, sizes: [sizeBytes] })
    const digest = [...image.blobs.values()].find(({ descriptor }) => descriptor.size === sizeBytes)
      ?.descriptor.digest as Digest
    const nodes = indexes.map((index) => cluster.node(index))
    for (const node of nodes) await putImage(node, `registry.test/team/${seed}:1`, image)
    await waitHolders([requester()], digest, nodes, 30_000)
    for (const node of nodes) if (node !== liar) await mapOnce(node, pathOf(digest))
    return digest
  }

  const pull = (digest: Digest, range?: string): Promise<Fetched> =>
    requester().fetch(pathOf(digest), range === undefined ? {} : { range, keepBody: true })

  const quarantined = async (): Promise<string[]> =>
    (await requester().ops<PeerView[]>('peers'))
      .filter(({ quarantine }) => quarantine !== undefined)
      .map(({ name }) => name)

  const reports = async (node: ClusterNode, code: ProblemCode, ...values: string[]) =>
    hasProblem(await node.ops<StatusView>('status'), code, ...values)

  /** Pulls repeatedly, verifying each result, until a condition holds. */
  async function pullUntil(digest: Digest, met: () => Promise<boolean>): Promise<void> {
    await repeatUntil(
      async () => {
        // Concurrent pulls reach all holders, including one that was slow at first.
        for (const { status, end, digest: came } of await Promise.all([1, 2, 3].map(() => pull(digest)))) {
          assert.deepEqual({ status, end, came }, { status: 200, end: 'complete', came: digest })
        }
        return met()
      },
      { what: 'the holder is quarantined', timeoutMs: 30_000, intervalMs: 20 },
    )
  }

  const inQuarantine = (index: number) => async (): Promise<boolean> => {
    const names = await quarantined()
    return names.length === 1 && names[0] === cluster.node(index).name
  }

  async function release(node: ClusterNode): Promise<void> {
    const { code, stdout } = await requester().cli('peers', 'release', node.name)
    assert.deepEqual({ code, stdout }, { code: 0, stdout: `${node.name}: released\n` })
    assert.deepEqual(await quarantined(), [])
  }

  it('a bit flip on one of four holders yields correct data and no quarantine', async () => {
    const digest = await give('flipped', holders)
    const node = cluster.node(1)
    await flipBit(blobFile(node, digest), 5_000_000)
    await pullUntil(digest, () => reports(node, 'BLOB_CORRUPT', digest))
    assert.deepEqual(await quarantined(), [])
  })

  it('a corrupt first piece with a matching map quarantines the holder, which is notified and detects the damage', async () => {
    const liar = cluster.node(0)
    const digest = await give('first-piece', holders, liar)
    await makeLiar(liar, digest, blobFile(liar, digest), 5)
    await pullUntil(digest, inQuarantine(0))

    const { quarantine } = (await requester().ops<PeerView[]>('peers')).find(
      ({ name }) => name === liar.name,
    ) as PeerView
    assert.equal(quarantine?.digest, digest)
    assert.ok(Date.parse(quarantine.until) > Date.parse(quarantine.since))
    const { stdout } = await requester().cli('peers')
    assert.match(stdout, new RegExp(`^${liar.name} +alive, quarantined `, 'm'))
    assert.match(
      stdout,
      new RegExp(`^${liar.name} is quarantined from .*: corrupt data for ${digest}: `, 'm'),
    )
    assert.ok(await reports(requester(), 'PEER_QUARANTINED', liar.name, digest))
    assert.equal(await requester().metric('starling_quarantined_peer', `peer="${liar.name}"`), 1)

    const isAccused = () => reports(liar, 'NODE_QUARANTINED', requester().name, digest)
    await eventually(isAccused, { what: 'the holder is notified' })
    await eventually(() => reports(liar, 'BLOB_CORRUPT', digest), {
      what: 'the holder verifies its copy',
    })
    assert.ok(liar.logs().some(({ msg }) => msg === 'a peer has put this node into quarantine'))

    await requester().stop()
    await requester().start()
    await eventually(inQuarantine(0), { what: 'the quarantine after a restart' })
    await mendLiar(liar, digest, blobFile(liar, digest), 5)
    await release(liar)
    await eventually(async () => !(await isAccused()), {
      what: 'the holder learns of its release',
    })
    await cluster.waitWhole()
  })

  it('a corrupt last KiB with a matching map yields correct data and quarantines the holder', async () => {
    const liar = cluster.node(2)
    const digest = await give('last-kib', holders, liar)
    await makeLiar(liar, digest, blobFile(liar, digest), sizeBytes - 500)
    await pullUntil(digest, inQuarantine(2))
    await release(liar)
  })

  it('one corrupt holder of two yields correct data or 404, and is quarantined', async () => {
    const liar = cluster.node(3)
    const digest = await give('one-of-two', [1, 3], liar)
    await makeLiar(liar, digest, blobFile(liar, digest), 7_000_000)
    const { status, digest: came } = await pull(digest)
    assert.ok(status === 404 || (status === 200 && came === digest), `${status}`)
    await eventually(inQuarantine(3), { what: 'the holder is quarantined', timeoutMs: 20_000 })
    assert.equal((await pull(digest)).digest, digest)
    await release(liar)
  })

  it('a corrupt sole holder causes a FIN before the last piece, and later requests get 404', async () => {
    const liar = cluster.node(0)
    const digest = await give('only-one', [0], liar)
    await makeLiar(liar, digest, blobFile(liar, digest), 2_000_000)
    const first = await pull(digest)
    assert.equal(first.status, 200)
    assert.equal(first.end, 'early-fin')
    assert.ok(first.bytes < sizeBytes && first.bytes > sizeBytes - pieceBytes, `${first.bytes} bytes came`)
    // Pause the holder, or it might verify and withdraw its copy before the query.
    liar.pause()
    await eventually(inQuarantine(0), { what: 'the holder is quarantined' })
    const where = await requester().ops<WhereView>(`where/${digest}`)
    liar.resume()
    assert.equal(where.code, 'quarantined')
    for (const range of [`${first.bytes}-`, undefined]) assert.equal((await pull(digest, range)).status, 404)
  })
})
