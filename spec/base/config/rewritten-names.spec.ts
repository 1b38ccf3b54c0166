import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { rancherLines } from '../../../lib/base/config/rancher-registries.ts'
import { parseRegistries } from '../../../lib/base/config/registries-file.ts'
import { originalNames, rewritesOfMirror } from '../../../lib/base/config/rewritten-names.ts'
import { codedLine } from '../../support/problems.ts'

const mirror = 'https://127.0.0.1:7443'
const known = ['library/alpine', 'library/nginx', 'team/app', 'hub/team/app', 'rancher/pause']

describe('names that K3s has rewritten', () => {
  for (const [rewrites, asked, ...originals] of [
    [{ '^(.*)$': 'hub/$1' }, 'hub/library/alpine', 'library/alpine'],
    [{ '^(.*)$': 'hub/$1' }, 'library/alpine'],
    [{ '^(.*)$': 'hub/$1' }, 'hub/hub/team/app', 'hub/team/app'],
    [{ '^rancher/(.*)$': `mirrored/\${1}` }, 'mirrored/pause', 'rancher/pause'],
    [{ '^rancher/(.*)$': `mirrored/\${1}` }, 'team/app', 'team/app'],
    [{ '^rancher/(.*)$': `mirrored/\${1}` }, 'rancher/pause'],
    [{ '^library/(.*)$': '$1', '^team/(.*)$': 't-$1' }, 'alpine', 'library/alpine'],
    [{ '^library/(.*)$': '$1', '^team/(.*)$': 't-$1' }, 't-app', 'team/app'],
    [{ '^.*/': 'x/' }, 'x/app', 'team/app', 'hub/team/app'],
    [{ '(a+)+$': 'x' }, 'team/app', 'team/app'],
  ] as const) {
    it(`${JSON.stringify(rewrites)}: ${asked} is ${originals.join(' or ') || 'nothing known'}`, () => {
      const list = Object.entries(rewrites).map(([pattern, replacement]) => ({ pattern, replacement }))
      assert.deepEqual(originalNames(list, asked, known), originals)
    })
  }

  const rewrite = 'rewrite: {"^(.*)$": "hub/$1"}'
  for (const [mirrors, isRewritten] of [
    [`{docker.io: {endpoint: ["${mirror}", e], ${rewrite}}}`, true],
    [`{docker.io: {${rewrite}}}`, true],
    [`{"*": {endpoint: ["${mirror}"], ${rewrite}}}`, true],
    [`{docker.io: {endpoint: [e], ${rewrite}}}`, false],
    [`{docker.io: {endpoint: ["${mirror}"]}}`, false],
    [`{docker.io: , "*": {${rewrite}}}`, false],
  ] as const) {
    it(`mirrors: ${mirrors}: rewrites ${isRewritten ? 'apply' : 'do not apply'} to the mirror`, () => {
      const plan = parseRegistries(`mirrors: ${mirrors}`, 'r.yaml')
      assert.equal(rewritesOfMirror(plan, 'docker.io', mirror) !== undefined, isRewritten)
    })
  }
})

describe("the check of K3s' own registries.yaml", () => {
  const tls = '{tls: {ca_file: /ca, cert_file: /c, key_file: /k}}'
  const linesOf = (theirs: string, ours = 'mirrors: {docker.io: }') =>
    rancherLines(parseRegistries(theirs, 'k3s.yaml'), parseRegistries(ours, 'r.yaml'), mirror).map(codedLine)
  const entry = `docker.io: {endpoint: ["${mirror}"]}`
  const rewritten = `docker.io: {endpoint: ["${mirror}"], rewrite: {"^(.*)$": "hub/$1"}}`

  it('reports nothing if the mirror is absent or configured correctly', () => {
    assert.deepEqual(linesOf('mirrors: {docker.io: {endpoint: [e]}}'), [])
    assert.deepEqual(linesOf(`mirrors: {${entry}}\nconfigs: {"127.0.0.1:7443": ${tls}}`), [])
    const same = `mirrors: {${rewritten}}\nconfigs: {"127.0.0.1:7443": ${tls}}`
    assert.deepEqual(linesOf(same, same), [])
    assert.deepEqual(linesOf(same, 'mirrors: {docker.io: {rewrite: {"^(.*)$": "hub/$1"}}}'), [])
  })

  it('reports the exact key under which K3s looks up the certificates', () => {
    for (const key of ['https://127.0.0.1:7443', '127.0.0.1']) {
      const [line, ...others] = linesOf(`mirrors: {${entry}}\nconfigs: {"${key}": ${tls}}`)
      assert.match(line ?? '', /^HOSTS_BROKEN k3s\.yaml .*"127\.0\.0\.1:7443"/)
      assert.deepEqual(others, [])
    }
  })

  it('reports registries that bypass "*" because K3s generates a separate file for them', () => {
    const configs = `configs: {"127.0.0.1:7443": ${tls}, login.io: {auth: {username: u}}, registry-1.docker.io: {}}`
    const all = `"*": {endpoint: ["${mirror}"]}`
    const [line, ...others] = linesOf(`mirrors: {${all}}\n${configs}`)
    assert.deepEqual(others, [])
    assert.match(line ?? '', /^HOSTS_INCOMPLETE .* login\.io, .*k3s\.yaml/)
    assert.ok(line?.endsWith(`"login.io": {endpoint: ["${mirror}"]}`))
    assert.deepEqual(linesOf(`mirrors: {${all}, login.io: {endpoint: ["${mirror}"]}}\n${configs}`), [])
    assert.deepEqual(linesOf(`mirrors: {${entry}}\n${configs}`), [])
  })

  it('reports a rewrite that the mirror does not have', () => {
    const [line] = linesOf(`mirrors: {${rewritten}}\nconfigs: {"127.0.0.1:7443": ${tls}}`)
    assert.match(line ?? '', /^CONFIG_INEFFECTIVE .* docker\.io, .* r\.yaml/)
  })
})
