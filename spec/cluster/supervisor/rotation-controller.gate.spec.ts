import assert from 'node:assert/strict'
import { afterEach, describe, it } from 'node:test'
import type { PeerId } from '../../../lib/base/core/peer-id.ts'
import { createValue } from '../../../lib/base/core/value.ts'
import type { ClusterStore } from '../../../lib/cluster/supervisor/cluster-store.ts'
import { publishedView } from '../../../lib/cluster/supervisor/published-view.ts'
import {
  createRotationController,
  type PresenceOf,
  type PresentMember,
  type RotationController,
} from '../../../lib/cluster/supervisor/rotation-controller.ts'
import { withNode, withServer } from '../../../lib/cluster/trust/cluster-changes.ts'
import { type ClusterState, emptyState } from '../../../lib/cluster/trust/cluster-state.ts'
import { rotationOf, startCaRotation, startPskRotation } from '../../../lib/cluster/trust/rotation.ts'
import { eventually } from '../../support/eventually.ts'
import { recordingLog } from '../../support/fake-cluster.ts'
import { countingMetrics, movableClock } from '../../support/test-supervisor.ts'
import { makeTestAuthority } from '../../support/test-trust.ts'

const me = 'server-1'
const password = { salt: '', hash: '' }

const memberOf = (name: string, change: Partial<PresentMember> = {}): PresentMember => {
  return { name, peerId: `id of ${name}` as PeerId, isPresent: true, ...change }
}

describe('the rotation coordinator', () => {
  let conductor: RotationController | undefined
  afterEach(() => conductor?.stop())

  async function clusterOf(nodes: readonly string[], servers: readonly string[]): Promise<ClusterState> {
    const { serverCa, clientCa } = await makeTestAuthority()
    const authority = { serverCa, clientCa, serverCaPem: serverCa.certPem, clientCaPem: clientCa.certPem }
    let state = emptyState({ ...authority, keyring: ['aa'] }, me)
    for (const name of nodes) {
      const role = servers.includes(name) ? 'server' : 'agent'
      state = withNode(state, name, { password, peerId: `id of ${name}` as PeerId, role, p2p: [] }, me)
    }
    for (const name of servers) state = withServer(state, name, { urls: [`https://${name}:9345`] }, me)
    return state
  }

  async function conduct(state: ClusterState, presence: ReturnType<PresenceOf> = []) {
    const value = createValue(state)
    const clock = movableClock()
    const acknowledged: Record<string, { revision: string; heardMs: number }> = {}
    const store: ClusterStore = {
      name: me,
      current: value.current,
      subscribe: value.subscribe,
      async update(change) {
        value.set(change(value.current()))
        return value.current()
      },
    }
    let polls = 0
    conductor = createRotationController({
      store,
      acknowledged: () => acknowledged,
      presence() {
        polls++
        return presence
      },
      clock,
      log: recordingLog(),
      metrics: countingMetrics(),
    })
    await conductor.start()
    const stage = () => rotationOf(value.current())?.stage
    return {
      clock,
      late: () => conductor?.late(),
      stage,
      acknowledge(...names: readonly string[]) {
        const { revision } = publishedView(value.current())
        for (const name of names) acknowledged[name] = { revision, heardMs: clock.wallMs() }
      },
      async assertStays(wanted: string) {
        const before = polls
        await eventually(() => polls >= before + 2, { what: 'two polls of the coordinator' })
        assert.equal(stage(), wanted)
      },
    }
  }

  const long = 60_000
  const begunLongAgo = { nowMs: Date.now() - long, by: me }

  it('waits for all enrolled nodes just after startup', async () => {
    const state = startPskRotation(await clusterOf([me, 'a'], [me]), 'bb', begunLongAgo)
    const run = await conduct(state, [memberOf(me)])
    run.acknowledge(me)
    await run.assertStays('spread')
    assert.deepEqual(run.late(), ['a'])
    run.acknowledge(me, 'a')
    await eventually(() => run.stage() === 'switch')
  })

  it('waits 30 seconds for absent nodes, but not for nodes known to be dead', async () => {
    const state = startPskRotation(await clusterOf([me, 'a', 'dead'], [me]), 'bb', begunLongAgo)
    const run = await conduct(state, [memberOf(me), memberOf('dead', { isPresent: false })])
    run.acknowledge(me)
    await run.assertStays('spread')
    assert.deepEqual(run.late(), ['a'])
    run.clock.move(31_000)
    run.acknowledge(me)
    await eventually(() => run.stage() === 'switch')
  })

  it('identifies members by PeerId rather than by their advertised name', async () => {
    const state = startPskRotation(await clusterOf([me, 'a', 'b'], [me]), 'bb', begunLongAgo)
    const liars = [memberOf('a', { name: 'nobody' }), memberOf('b', { name: 'a', isPresent: false })]
    const run = await conduct(state, [memberOf(me), ...liars])
    run.clock.move(31_000)
    run.acknowledge(me)
    await eventually(() => run.late()?.join() === 'a')
    run.acknowledge(me, 'a')
    await eventually(() => run.stage() === 'switch')
  })

  it('waits for a dead server during a CA rotation until its name is released', async () => {
    const { serverCa, clientCa } = await makeTestAuthority()
    const before = await clusterOf([me, 'server-2'], [me, 'server-2'])
    const state = startCaRotation(before, { serverCa, clientCa, crossSignedPem: '' }, begunLongAgo)
    const presence = [memberOf(me), memberOf('server-2', { isPresent: false })]
    const run = await conduct(state, presence)
    run.clock.move(31_000)
    run.acknowledge(me)
    await run.assertStays('spread')
    assert.deepEqual(run.late(), ['server-2'])
    await conductor?.stop()
    const node = state.nodes['server-2']
    assert.ok(node)
    const freed = { ...state, nodes: { ...state.nodes, 'server-2': { ...node, free: true } } }
    const later = await conduct(freed, presence)
    later.acknowledge(me)
    await eventually(() => later.stage() === 'switch')
  })
})
