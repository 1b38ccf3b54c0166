import assert from 'node:assert/strict'
import { it } from 'node:test'
import { parseConfig } from '../../../lib/base/config/config-file.ts'
import { errorWith } from '../../support/errors.ts'

const parse = (text: string, ipv6 = false) => parseConfig(text, 'c.yaml', { hostname: 'host-1', ipv6 })

it('`*:PORT` listens on all addresses, including IPv6 if available', () => {
  const text = 'p2p: {listen: "*:5007"}\nhealth: {listen: "*:5008"}'
  const both = parse(text, true)
  assert.deepEqual(both.p2p.listen, [
    { host: '0.0.0.0', port: 5007 },
    { host: '::', port: 5007 },
  ])
  assert.deepEqual(both.health?.listen, { host: '::', port: 5008 })
  const one = parse(text)
  assert.deepEqual(one.p2p.listen, [{ host: '0.0.0.0', port: 5007 }])
  assert.deepEqual(one.health?.listen, { host: '0.0.0.0', port: 5008 })
})

it('the plain registry port must be on loopback', () => {
  const { registry } = parse('registry: {plainListen: "127.0.0.1:5004"}')
  assert.deepEqual(registry.plainListen, { host: '127.0.0.1', port: 5004 })
  assert.throws(
    () => parse('registry: {plainListen: "192.0.2.1:5004"}'),
    errorWith({ code: 'CONFIG_INVALID', line: 1, column: 25, values: ['registry.plainListen', '127.0.0.1'] }),
  )
})
