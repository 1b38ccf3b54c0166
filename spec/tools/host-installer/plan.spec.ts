import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { parseEnv } from 'node:util'
import { parseConfig } from '../../../lib/base/config/config-file.ts'
import {
  configFile,
  type InstallRole,
  type MachineFacts,
  planFiles,
  planProxy,
  planUnit,
} from '../../../lib/tools/host-installer/plan.ts'
import { projectDir } from '../../support/project.ts'

const plain: MachineFacts = { distribution: 'plain', takenPorts: new Set(), registriesFile: undefined }
const agent: InstallRole = { role: 'agent', join: { server: 'https://192.0.2.1:9345', token: 'secret' } }

function planned(facts: Partial<MachineFacts>, role: InstallRole) {
  const files = planFiles({ ...plain, ...facts }, role)
  const text = files.find(({ path }) => path === configFile)?.text ?? ''
  const options = { hostname: 'node-1', folder: '/etc/starling', role: role.role }
  return { files, config: parseConfig(text, configFile, options) }
}

describe('the files of starling install', () => {
  for (const name of ['k3s', 'rke2'] as const) {
    it(`use the paths of ${name} and avoid its ports`, () => {
      const registriesFile = `/etc/rancher/${name}/registries.yaml`
      const facts = { distribution: name, registriesFile, takenPorts: new Set([6443, 5001, 9345]) }
      const { files, config } = planned(facts, { role: 'server' })
      assert.deepEqual(
        files.map(({ path }) => path),
        [configFile],
      )
      assert.equal(config.registries, registriesFile)
      assert.equal(config.certsDir, `/var/lib/rancher/${name}/agent/etc/containerd/certs.d`)
      assert.equal(
        config.store.type === 'containerd' && config.store.socket,
        '/run/k3s/containerd/containerd.sock',
      )
      const ports = [config.registry, config.p2p, config.supervisor].map((part) => part?.listen[0]?.port)
      assert.deepEqual(ports, [5002, 5011, 9346])
    })
  }

  it("copy containerd's proxy into an owner-only file, and empty that file once the proxy is gone", () => {
    const environment = {
      HTTPS_PROXY: "http://a:b'#$@p.test",
      https_proxy: 'other',
      no_proxy: 'a.test',
      HOME: '/',
    }
    const { text = '', mode } = planProxy(environment, false) ?? {}
    assert.deepEqual(
      [{ ...parseEnv(text) }, mode],
      [{ https_proxy: 'http://a:b%27#$@p.test', no_proxy: 'a.test' }, 0o600],
    )
    assert.equal(planProxy({ NO_PROXY: 'a.test' }, false), undefined)
    assert.deepEqual({ ...parseEnv(planProxy({}, true)?.text ?? 'absent=1') }, {})
  })

  it('store the join token in an owner-only file, not in config.yaml', () => {
    const { files, config } = planned({}, agent)
    const secret = files.filter(({ text }) => text.includes('secret'))
    assert.deepEqual(secret, [{ path: '/etc/starling/token', text: 'secret\n', mode: 0o600 }])
    assert.equal(config.registry.listen[0]?.port, 6443)
  })

  it('include a unit that quotes special characters in the program path', async () => {
    const template = await readFile(join(projectDir, 'deploy', 'starling.service'), 'utf8')
    const program = { node: '/opt/my node/node', main: '/opt/100%/starling/bin/starling.js' }
    const { text } = planUnit(template, program, 'server')
    assert.match(
      text,
      /^ExecStart="\/opt\/my node\/node" --\S+ "\/opt\/100%%\/starling\/bin\/starling\.js" server /m,
    )
    assert.match(text, /^Documentation=file:\/\/\/opt\/100%%25\/starling\/README\.md$/m)
  })
})

it('a new installation keeps the images that have run, and an upgrade does not start to', () => {
  const configOf = (keepsUsed?: boolean) =>
    parseConfig(planFiles(plain, { role: 'server' }, keepsUsed)[0]?.text ?? '', '/x/c.yaml', {
      hostname: 'h',
      role: 'server',
    })
  const defaults = {
    periodMs: 35 * 86_400_000,
    copies: 2,
    budget: { percent: 10 },
    exclude: [],
    crossZones: false,
  }
  assert.deepEqual([configOf().keepUsed, configOf(false).keepUsed], [defaults, undefined])
})
