import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { parse } from 'smol-toml'
import { configureHosts } from '../../../lib/adapters/hosts-toml/configure.ts'
import { readHostsSnapshot } from '../../../lib/adapters/hosts-toml/hosts-snapshot.ts'
import { parseRegistries } from '../../../lib/base/config/registries-file.ts'
import { type CertsLab, mirror, startCertsLab } from './certs-lab.ts'
import { contactedHosts, embeddedTable, route, startK3s } from './k3s-model.ts'

let lab: CertsLab
before(async () => {
  // As in a pod, which sees none of the host's TLS files.
  process.env.KUBERNETES_SERVICE_HOST = '127.0.0.1'
  lab = await startCertsLab()
})
after(() => lab[Symbol.asyncDispose]())

const all = 'mirrors: {"*": }'
const embedded = 'https://127.0.0.1:9345/v2'
const cache = 'https://cache.test/v2'
const copied = 'disable-default-registry-endpoint: true'
const listed = 'blockedRegistries: [r.test]'
const asEndpoint = '[host."https://r.test/v2"]\n'

/** A node whose K3s restarts with each of `starts`. Returns the route to r.test, and the blocks that status reports. */
async function nodeAfter(starts: readonly Record<string, string>[], registries: string, settings = '') {
  const certsDir = await lab.lay({}, 'agent/etc/containerd/certs.d')
  let notes: string[] = []
  for (const files of starts) {
    await startK3s(certsDir, files)
    notes = (await lab.configure(certsDir, registries, settings)).notes
  }
  const config = lab.configOf(certsDir, settings)
  return {
    certsDir,
    config,
    notes,
    state: [await route(certsDir), (await readHostsSnapshot(config)).ownBlocks],
  }
}

describe('without a block in its settings, Starling follows the files of K3s', () => {
  const history = [
    [{ 'r.test': embeddedTable() }, [embedded]],
    [{ 'r.test': embeddedTable() + asEndpoint }, [embedded, 'registry']],
    [{ 'r.test': asEndpoint }, ['registry']],
    [{}, ['registry']],
    [{ 'r.test': `[host."${cache}"]\n` }, [cache]],
    [{ _default: embeddedTable() }, [embedded]],
    [{}, ['registry']],
  ] as const
  for (const [index, [files, expected]] of history.entries())
    it(`after start ${index + 1}, with ${Object.keys(files).join() || 'no file'}`, async () => {
      const starts = history.slice(0, index + 1).map(([written]) => written)
      assert.deepEqual((await nodeAfter(starts, all)).state, [[mirror, ...expected], []])
    })
})

describe("a block in Starling's settings", () => {
  const turnedOff = [{ 'r.test': embeddedTable() }, {}]

  for (const [registries, settings, name] of [
    [all, listed, 'r.test'],
    ['mirrors: {other.test: }', listed, 'r.test'],
    [all, 'blockedRegistries: ["*"]', '*'],
    ['mirrors: {r.test: }', copied, 'r.test'],
    ['mirrors: {r.test: }', `${copied}\nresolveTags: current`, 'r.test'],
  ] as const)
    it(`outlasts the embedded mirror and the pod, and is reported: ${registries}, ${settings.split('\n')}`, async () => {
      const { state, config, certsDir } = await nodeAfter(turnedOff, registries, settings)
      assert.deepEqual(state, [[mirror], [name]])
      const plan = parseRegistries(registries, 'r.yaml')
      await configureHosts({ config, registries: plan, dockerDir: '/nowhere', withoutMirror: true })
      assert.deepEqual(await route(certsDir), [mirror])
      await lab.configure(certsDir, all)
      assert.deepEqual(await route(certsDir), [mirror, 'registry'])
    })

  it('is not reported while K3s has the same block, or for a registry that stays reachable', async () => {
    for (const settings of [listed, copied])
      for (const text of [embeddedTable(), asEndpoint])
        assert.deepEqual(
          (await nodeAfter([{ 'r.test': text }], 'mirrors: {r.test: }', settings)).state[1],
          [],
        )
    assert.deepEqual((await nodeAfter([{}], 'mirrors: {r.test: }', 'resolveTags: current')).state[1], [])
  })

  it('leaves other registries open, and keeps the endpoints of "*"', async () => {
    assert.deepEqual((await nodeAfter([{}], all, 'blockedRegistries: [a.test]')).state, [
      [mirror, 'registry'],
      ['a.test'],
    ])
    const { state } = await nodeAfter([{}], `mirrors: {"*": {endpoint: ["${cache}"]}}`, listed)
    assert.deepEqual(state, [[mirror, cache], ['r.test']])
  })

  it('yields, with a warning, to a file of K3s that allows the registry', async () => {
    const { state, notes } = await nodeAfter(
      [{ 'r.test': 'server = "https://r.test/v2"\n[host]\n' }],
      all,
      listed,
    )
    assert.deepEqual([state, notes.length], [[[mirror, 'registry'], []], 1])
  })
})

describe("Docker Hub's other names", () => {
  const routeIn = async (certsDir: string, name: string) =>
    contactedHosts(parse(await readFile(join(certsDir, name, 'hosts.toml'), 'utf8')), 'fork')
  const hub = 'https://registry-1.docker.io'

  for (const registries of [all, 'mirrors: {registry-1.docker.io: }'])
    it(`are shared with ${registries}`, async () => {
      const files = { 'registry-1.docker.io': `server = "${hub}/v2"\n${embeddedTable()}` }
      const { certsDir } = await nodeAfter([files], registries)
      assert.deepEqual(await routeIn(certsDir, 'registry-1.docker.io'), [mirror, embedded, hub])
    })

  for (const settings of [copied, 'blockedRegistries: [index.docker.io]'])
    it(`are blocked without docker.io by ${settings}`, async () => {
      const { certsDir, state } = await nodeAfter([{}], 'mirrors: {index.docker.io: }', settings)
      assert.deepEqual(await routeIn(certsDir, 'index.docker.io'), [mirror])
      assert.deepEqual([await routeIn(certsDir, 'docker.io'), state[1]], [[mirror, hub], ['index.docker.io']])
    })
})
