import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { parseConfig, parseConfigFile } from '../../../lib/base/config/config-file.ts'
import { shownYaml } from '../../../lib/base/config/effective-document.ts'
import type { NodeRole } from '../../../lib/base/config/join-config.ts'
import { describeError } from '../../../lib/base/core/errors.ts'

const parse = (text: string, role?: NodeRole) => parseConfig(text, '/x/c.yaml', { hostname: 'h', role })
const problemOf = (text: string, role?: NodeRole): string => {
  try {
    parse(text, role)
    return ''
  } catch (error) {
    return describeError(error)
  }
}
const key = 'a'.repeat(40)
const joining = 'server: https://server-1:9345\ntokenFile: token\n'

describe('the configuration of servers and joining nodes', () => {
  it('keeps trust files in the data directory, unless they are static', () => {
    const psk = (text: string, role?: NodeRole) => parse(text, role).trust.psk
    assert.equal(psk('{}'), '/etc/starling/trust/psk')
    assert.equal(psk('trust: files', 'agent'), '/etc/starling/trust/psk')
    assert.equal(psk(joining, 'agent'), '/var/lib/starling/trust/psk')
    assert.equal(psk(joining), '/var/lib/starling/trust/psk')
    assert.equal(psk('dataDir: d', 'server'), '/x/d/trust/psk')
    assert.equal(psk('embedded-registry: true\ndataDir: d'), '/x/d/trust/psk')
    assert.equal(psk('trust: {dir: t}', 'agent'), '/x/t/psk')
  })

  it('adds the default port to the server URL, and resolves the token file', () => {
    assert.deepEqual(parse(joining).join, {
      server: 'https://server-1:9345',
      token: undefined,
      tokenFile: '/x/token',
    })
    assert.equal(parse("server: 'https://[2001:db8::1]'").join?.server, 'https://[2001:db8::1]:9345')
    assert.equal(parse('server: https://192.0.2.1:443/').join?.server, 'https://192.0.2.1:443')
    assert.equal(parse('{}').join, undefined)
    assert.equal(parse('{}').supervisor?.embeddedRegistry, false)
    assert.equal(parse('{}').supervisor?.certificateLifetimeMs, 90 * 86_400_000)
  })

  for (const [what, text, role, expected] of [
    ['a URL without https', 'server: http://a:9345', 'agent', /:1:9: server .*begin with https/],
    ['a URL with a path', 'server: https://a:9345/x', 'agent', /:1:9: server .*only a host and a port/],
    ['a URL with a password', 'server: https://u:p@a:9345', 'agent', /:1:9: server .*\bhost\b.*\bport\b/],
    ['a token without a server', 'tokenFile: t', 'server', /:1:12: tokenFile .*\bserver\b/],
    ['two tokens', `${joining}token: abcdef.${key}`, 'agent', /mutually exclusive/],
    ['a server-only key on an agent', 'embedded-registry: true', 'agent', /starling server/],
    ['supervisor metrics on an agent', 'supervisor-metrics: true', 'agent', /starling server/],
    ['static trust files on a server', 'trust: files', 'server', /:1:8: .*remove trust.*starling agent/],
    [
      'static trust files on a joining node',
      `${joining}trust: files`,
      'agent',
      /:3:8: .*remove trust.*starling agent/,
    ],
    ['a trust directory on a joining node', `${joining}trust: {dir: t}`, 'agent', /remove trust/],
    ['an unknown trust value', 'trust: file', 'agent', /:1:8: trust .*\bfiles\b/],
    ['a wildcard as a name', 'supervisor: {names: [0.0.0.0]}', 'server', /wildcard/],
    [
      'a certificate lifetime of one second',
      'supervisor: {certificateLifetime: 1s}',
      'server',
      /at least 1m/,
    ],
    ['a port conflict', "supervisor: {listen: '0.0.0.0:6443'}", 'server', /both use/],
  ] as const) {
    it(`is refused with ${what}`, () => {
      assert.match(problemOf(text, role), expected)
    })
  }

  it('never reveals a token in errors or in the printed configuration', () => {
    const good = `server: https://a:9345\ntoken: abcdef.${key}\n`
    assert.equal(problemOf(good, 'agent'), '')
    const { document } = parseConfigFile(good, '/x/c.yaml', { hostname: 'h' })
    assert.equal(shownYaml(document).includes(key), false)
    for (const bad of [`token: abcdef.${key}.${key}`, `token: K10x::node:abcdef.${key}`, `token: [${key}]`]) {
      const problem = problemOf(`server: https://a:9345\n${bad}\n`, 'agent')
      assert.match(problem, /token/)
      assert.equal(problem.includes(key), false, problem)
    }
  })
})
