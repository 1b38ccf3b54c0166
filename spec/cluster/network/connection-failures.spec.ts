import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { ConnectionFailures } from '../../../lib/cluster/network/connection-failures.ts'

function setUp() {
  let nowMs = 0
  const connectionFailures = new ConnectionFailures({ monotonicMs: () => nowMs, wallMs: () => nowMs })
  const refuse = (address: string) =>
    connectionFailures.note({ address, direction: 'inbound', gate: 'psk', reason: 'wrong-key', detail: '' })
  return { connectionFailures, refuse, pass: (ms: number) => (nowMs += ms) }
}

describe('recorded connection failures', () => {
  it('are grouped by host regardless of source port', () => {
    const { connectionFailures, refuse, pass } = setUp()
    for (const port of [40_001, 40_002]) refuse(`10.0.0.1:${port}`)
    refuse('[fd00::1]:40003')
    pass(10)
    assert.deepEqual(
      connectionFailures.current().map(({ host, times, agoMs }) => [host, times, agoMs]),
      [
        ['10.0.0.1', 2, 10],
        ['fd00::1', 1, 10],
      ],
    )
  })

  it('are cleared by a successful connection or after three minutes', () => {
    const { connectionFailures, refuse, pass } = setUp()
    refuse('10.0.0.1:1')
    refuse('10.0.0.2:1')
    connectionFailures.met('10.0.0.1')
    assert.deepEqual(
      connectionFailures.current().map(({ host }) => host),
      ['10.0.0.2'],
    )
    pass(180_000)
    assert.deepEqual(connectionFailures.current(), [])
  })

  it('drop a TCP connect failure once the host accepts a connection', () => {
    const { connectionFailures } = setUp()
    const dialled = { address: '10.0.0.1:5001', direction: 'outbound', detail: '' } as const
    connectionFailures.note({ ...dialled, gate: 'connect', reason: 'ECONNREFUSED' })
    connectionFailures.note({ ...dialled, gate: 'tls', reason: 'silent' })
    assert.deepEqual(
      connectionFailures.current().map(({ reason }) => reason),
      ['silent'],
    )
  })

  it('drop the failed handshakes with an address once it accepts no connection', () => {
    const { connectionFailures } = setUp()
    const dialled = { direction: 'outbound', detail: '', gate: 'psk', reason: 'closed' } as const
    for (const address of ['10.0.0.1:5001', '10.0.0.2:5001']) connectionFailures.note({ ...dialled, address })
    connectionFailures.note({ ...dialled, address: '10.0.0.1:5001', gate: 'connect', reason: 'ECONNREFUSED' })
    assert.deepEqual(
      connectionFailures.current().map(({ host, reason }) => `${host} ${reason}`),
      ['10.0.0.2 closed', '10.0.0.1 ECONNREFUSED'],
    )
  })

  it('are kept for a limited number of hosts', () => {
    const { connectionFailures, refuse } = setUp()
    for (let index = 0; index < 10_000; index++) refuse(`10.0.${index >> 8}.${index & 255}:1`)
    const kept = connectionFailures.current()
    assert.equal(kept.length, 128)
    assert.equal(kept.at(-1)?.host, '10.0.39.15')
  })
})
