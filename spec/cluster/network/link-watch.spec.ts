import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { LinkWatch } from '../../../lib/cluster/network/link-watch.ts'
import type { MachineAddress } from '../../../lib/cluster/network/machine-addresses.ts'
import { watchOffline } from '../../../lib/mirror/routing/offline.ts'

const uplink = { host: '192.0.2.1', prefixBits: 24, device: 'eth0' }
const bridge = { host: '198.51.100.1', prefixBits: 24, device: 'cni0' }

function setUp(registry = { isReachable: false }) {
  const state = { nowMs: 0, machine: [uplink, bridge] as MachineAddress[] }
  const clock = { monotonicMs: () => state.nowMs, wallMs: () => 0 }
  const link = new LinkWatch({ host: () => state.machine[0]?.host, machine: () => state.machine, clock })
  const upstream = { responds: async () => registry.isReachable }
  const isOffline = watchOffline(upstream, clock, () => link.downSinceMs())
  return async function isOfflineAfter(delayMs: number, machine: MachineAddress[]) {
    Object.assign(state, { nowMs: state.nowMs + delayMs, machine })
    return isOffline('registry.test')
  }
}

describe('a node', () => {
  it('is offline while its cluster interface is down, although a container bridge stays up', async () => {
    const isOfflineAfter = setUp()
    assert.equal(await isOfflineAfter(1000, [uplink, bridge]), false)
    assert.equal(await isOfflineAfter(1000, [bridge]), true)
    assert.equal(await isOfflineAfter(8000, [bridge]), true)
  })

  it('stays offline after its link is back, until address resolutions from the outage have failed', async () => {
    const isOfflineAfter = setUp()
    assert.equal(await isOfflineAfter(1000, [bridge]), true)
    assert.equal(await isOfflineAfter(5000, [uplink, bridge]), true)
    assert.equal(await isOfflineAfter(2900, [uplink, bridge]), true)
    assert.equal(await isOfflineAfter(100, [uplink, bridge]), false)
  })

  it('is online earlier if a probe reaches the registry, and offline again if the link flaps', async () => {
    const registry = { isReachable: false }
    const isOfflineAfter = setUp(registry)
    assert.equal(await isOfflineAfter(1000, [bridge]), true)
    registry.isReachable = true
    assert.equal(await isOfflineAfter(5000, [uplink, bridge]), true)
    assert.equal(await isOfflineAfter(100, [uplink, bridge]), false)
    registry.isReachable = false
    assert.equal(await isOfflineAfter(100, [bridge]), true)
  })

  it('is not offline when its address changes or another interface disappears', async () => {
    const isOfflineAfter = setUp()
    assert.equal(await isOfflineAfter(1000, [{ ...uplink, host: '192.0.2.2' }, bridge]), false)
    assert.equal(await isOfflineAfter(1000, [uplink]), false)
  })

  it("stops delaying fallbacks before containerd's header timeout", async () => {
    const isOfflineAfter = setUp()
    assert.equal(await isOfflineAfter(1000, []), true)
    assert.equal(await isOfflineAfter(25_000, []), false)
    assert.equal(await isOfflineAfter(1000, []), false)
  })

  it('counts a flapping link as one outage for that limit', async () => {
    const isOfflineAfter = setUp()
    for (let second = 0; second < 25; second++)
      assert.equal(await isOfflineAfter(1000, second % 2 === 0 ? [] : [uplink]), true)
    assert.equal(await isOfflineAfter(1000, []), false)
  })

  it('is not offline once a new probe reaches the registry through another interface', async () => {
    const isOfflineAfter = setUp({ isReachable: true })
    assert.equal(await isOfflineAfter(1000, [bridge]), true)
    assert.equal(await isOfflineAfter(1000, [bridge]), true)
    assert.equal(await isOfflineAfter(1000, [bridge]), true)
    assert.equal(await isOfflineAfter(100, [bridge]), false)
  })
})
