import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { createOpsClient } from '../../lib/adapters/ops-client/client.ts'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import type { ClusterState } from '../../lib/cluster/trust/cluster-state.ts'
import { isClosed } from '../../lib/cluster/trust/revocation-list.ts'
import { builtBin } from '../support/built.ts'
import { createJoinedNodes, firstToken } from '../support/cluster/joined-nodes.ts'
import type { ClusterNode } from '../support/cluster/node-process.ts'
import { waitAllAlive } from '../support/cluster/views.ts'
import { eventually } from '../support/eventually.ts'
import { releasedBin, skipWithoutReleased } from '../support/released.ts'

const waits = { timeoutMs: 60_000, intervalMs: 100 }

const stateOf = async (server: ClusterNode) =>
  JSON.parse(await readFile(join(server.dir, 'data', 'server', 'state.json'), 'utf8')) as ClusterState
const admin = <T>(server: ClusterNode, action: string, body: object = {}) =>
  createOpsClient(server.opsSocket).admin<T>(action, body)

async function changeTo(bin: string, server: ClusterNode): Promise<void> {
  await server.stop()
  server.bin = bin
  await server.start()
}

/** Asserts that a change on either server is replicated to the other. */
async function assertShare(one: ClusterNode, other: ClusterNode): Promise<void> {
  for (const [from, to] of [
    [one, other],
    [other, one],
  ] as const) {
    const { id } = await admin<{ id: string }>(from, 'token-create')
    const isKnown = async () => Object.hasOwn((await stateOf(to)).tokens, id)
    await eventually(isKnown, { ...waits, what: `a token of ${from.name} on ${to.name}` })
  }
}

describe('servers of the released version', { skip: skipWithoutReleased() }, () => {
  it('replicate their state with upgraded servers, which block the names of revoked nodes', async () => {
    const [released, current] = [await releasedBin(), await builtBin()]
    await using nodes = await createJoinedNodes({ bin: released })
    const config = { 'embedded-registry': true }
    const first = await nodes.add('server-1', { role: 'server', config })
    await first.start()
    const through = { server: first, token: await firstToken(first, 'server') }
    const second = await nodes.add('server-2', { role: 'server', config, through })
    const token = await firstToken(first, 'node')
    const agents: ClusterNode[] = []
    for (const name of ['a1', 'a2', 'a3']) {
      agents.push(await nodes.add(name, { through: { server: first, token } }))
    }
    await Promise.all([second, ...agents].map((node) => node.start()))
    await admin(first, 'node-revoke', { name: 'a1' })

    await changeTo(current, second)
    await assertShare(first, second)
    await eventually(async () => Object.values((await stateOf(first)).revocations).every(isClosed), {
      ...waits,
      what: 'the revocation covers all certificates of the name',
    })
    await admin(second, 'node-revoke', { name: 'a2' })
    await admin(second, 'rotate-psk')
    await eventually(async () => (await admin(second, 'rotation-show')) === null, {
      ...waits,
      what: 'the end of a rotation with servers of both versions',
    })

    // The revoked agents keep dialing with the old PSK, which a restarted server correctly reports as a problem.
    await Promise.all(agents.slice(0, 2).map((agent) => agent.stop()))
    await changeTo(released, second)
    await assertShare(first, second)
    await changeTo(current, second)
    await changeTo(current, first)
    await assertShare(first, second)
    await waitAllAlive([first, second], waits.timeoutMs)
    for (const server of [first, second]) {
      assert.deepEqual((await server.ops<StatusView>('status')).problems, [])
      const { servers, revocations } = await stateOf(server)
      assert.ok(Object.values(servers).every(({ peerId }) => peerId !== undefined))
      assert.deepEqual(
        Object.values(revocations)
          .map(({ name }) => name)
          .sort(),
        ['a1', 'a2'],
      )
    }
  })
})
