import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { advertisedEndpoints, othersIn, ownEndpoints } from '../../../lib/cluster/network/addresses.ts'
import { createBootstrapResolver } from '../../../lib/cluster/network/bootstrap-resolver.ts'
import { recordingLog } from '../../support/fake-cluster.ts'

const port = 5001
const at = (host: string) => ({ host, port })
const everywhere = [at('0.0.0.0'), at('::')]

/** `device address/prefix`. */
const machine = (...lines: string[]) =>
  lines.map((line) => {
    const [device = '', host = '', prefix = ''] = line.split(/[ /]/)
    return { device, host, prefixBits: Number(prefix) }
  })
const virtualBox = machine('eth0 10.0.2.15/24', 'eth1 192.168.56.11/24')

const advertised: readonly (readonly [string, ReturnType<typeof machine>, object, readonly string[]])[] = [
  ['expand a wildcard to the local addresses', virtualBox, {}, ['10.0.2.15', '192.168.56.11']],
  [
    'prefer the subnet of the configured peers',
    virtualBox,
    { others: ['node-2.test', '192.168.56.12'] },
    ['192.168.56.11', '10.0.2.15'],
  ],
  [
    'prefer an address in the certificate',
    virtualBox,
    { isNamed: (host: string) => host === '192.168.56.11' },
    ['192.168.56.11', '10.0.2.15'],
  ],
  [
    'exclude container networks',
    machine(
      'docker0 172.17.0.1/16',
      'kube-ipvs0 10.96.0.1/32',
      'eth0 192.0.2.7/24',
      'br-0123456789ab 172.18.0.1/16',
    ),
    {},
    ['192.0.2.7'],
  ],
  ['fall back to container networks', machine('docker0 172.17.0.1/16'), {}, ['172.17.0.1']],
  ['use IPv6 on an IPv6-only host', machine('eth0 fd00:56::11/64'), {}, ['fd00:56::11']],
  ['fall back to loopback without a network', [], {}, ['127.0.0.1']],
  [
    'keep both IP families when truncated to four',
    machine(
      'a 10.0.0.1/24',
      'b 10.0.1.1/24',
      'c 10.0.2.1/24',
      'd 10.0.3.1/24',
      'd fd00::1/64',
      'd fd00::2/64',
    ),
    {},
    ['10.0.0.1', '10.0.1.1', '10.0.2.1', 'fd00::1'],
  ],
]

describe('advertised addresses', () => {
  for (const [name, addresses, hints, wanted] of advertised)
    it(name, () => {
      assert.deepEqual(advertisedEndpoints(everywhere, [], hints, addresses), wanted.map(at))
    })

  it('come from the configuration, or default to the listen addresses', () => {
    assert.deepEqual(advertisedEndpoints(everywhere, [at('192.0.2.1')], {}, virtualBox), [at('192.0.2.1')])
    assert.deepEqual(advertisedEndpoints([at('127.0.0.9')], [], {}, virtualBox), [at('127.0.0.9')])
  })

  it('never include a wildcard', () => {
    const found = advertisedEndpoints(everywhere, [])
    assert.ok(found.length > 0)
    for (const { host } of found) assert.ok(host !== '0.0.0.0' && host !== '::')
  })

  it('are ranked with the configured server as a known peer', () => {
    const named = { bootstrap: [at('192.0.2.1')], join: { server: 'https://[fd00::1]:9345' } }
    assert.deepEqual(othersIn(named as unknown as Parameters<typeof othersIn>[0]), ['192.0.2.1', 'fd00::1'])
  })
})

describe('the endpoints that point to this node', () => {
  it('include loopback and all local addresses on the listen port', () => {
    const isOwn = ownEndpoints(everywhere, virtualBox)
    for (const host of ['10.0.2.15', '192.168.56.11', '127.0.0.1', '::1']) assert.ok(isOwn(at(host)), host)
    assert.ok(!isOwn(at('192.168.56.12')))
    assert.ok(!isOwn({ host: '10.0.2.15', port: 5002 }), 'another node of this machine')
  })

  it('include only the bound address when the node listens on one address', () => {
    const isOwn = ownEndpoints([at('127.0.0.1')], virtualBox)
    assert.deepEqual(
      [isOwn(at('127.0.0.1')), isOwn(at('127.0.0.2')), isOwn(at('10.0.2.15'))],
      [true, false, false],
    )
  })
})

describe('the bootstrap list', () => {
  it('resolves names to all their addresses and keeps IP addresses unchanged', async () => {
    const found = await createBootstrapResolver(
      [
        { host: 'localhost', port: 1 },
        { host: '192.0.2.7', port: 2 },
      ],
      recordingLog(),
    )()
    assert.ok(found.some((endpoint) => ['127.0.0.1', '::1'].includes(endpoint.host) && endpoint.port === 1))
    assert.ok(found.some((endpoint) => endpoint.host === '192.0.2.7'))
  })

  it('continues without a stalled lookup, and returns its result in a later call', async () => {
    const [name, address] = [
      { host: 'peers.test', port: 1 },
      { host: '192.0.2.7', port: 2 },
    ]
    const stalled = Promise.withResolvers<{ address: string }[]>()
    const responses = [stalled.promise]
    const resolve = createBootstrapResolver([name, address], recordingLog(), async (host) =>
      host === name.host ? (responses.pop() ?? []) : [{ address: host }],
    )
    assert.deepEqual(await resolve(), [address])
    stalled.resolve([{ address: '192.0.2.8' }])
    assert.deepEqual(await resolve(), [{ host: '192.0.2.8', port: 1 }, address])
    assert.deepEqual(await resolve(), [address])
  })

  it('logs and skips a name that does not resolve', async () => {
    const log = recordingLog()
    const list = [
      { host: 'no-such-host.invalid', port: 1 },
      { host: '192.0.2.7', port: 2 },
    ]
    assert.equal((await createBootstrapResolver(list, log)()).length, 1)
    assert.equal(log.lines.filter((line) => line.level === 'warn').length, 1)
  })
})
