import assert from 'node:assert/strict'
import { cp, mkdir, readFile, readlink, rm, stat, symlink } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { parse } from 'smol-toml'
import { cleanupHosts } from '../../../lib/adapters/hosts-toml/configure.ts'
import { type CertsLab, type Files, mirror, startCertsLab, tree } from './certs-lab.ts'

const cache = 'https://cache.test'
const shared = `server = ""\n[host."${cache}"]\ncapabilities = ["pull", "resolve"]\n`
const withReferrers = shared.replace('"resolve"', '"referrers"')
const original = { 'a.test/hosts.toml': shared }
const fileLink = { ...original, 'b.test/hosts.toml': '-> ../a.test/hosts.toml' }
const dirLink = { ...original, 'b.test': '-> a.test' }
const current = 'resolveTags: current'
const chain = { ...fileLink, 'c.test/hosts.toml': '-> ../b.test/hosts.toml' }
const count = (notes: string[], verdict: string) => notes.filter((note) => note.startsWith(verdict)).length
const mirroring = (...names: string[]) => `mirrors: {${names.map((name) => `"${name}": {}`).join(', ')}}`

describe('registries that share a hosts.toml through symbolic links', () => {
  let lab: CertsLab
  before(async () => {
    lab = await startCertsLab()
  })
  after(() => lab[Symbol.asyncDispose]())

  const toDefault = {
    '_default/hosts.toml': shared,
    'a.test': '-> _default',
    'b.test/hosts.toml': '-> ../_default/hosts.toml',
  }
  const indirect = { ...original, '.common': '-> a.test/hosts.toml', 'b.test/hosts.toml': '-> ../.common' }
  const cases: [name: string, Files, listed: string[], unmirrored?: string[]][] = [
    ['a linked file', fileLink, ['*']],
    ['a chain of links', chain, ['*']],
    ['an unlisted link', fileLink, ['a.test'], ['b.test']],
    ['an indirect link', indirect, ['a.test'], ['b.test']],
    ['an unlisted chain', chain, ['a.test'], ['b.test', 'c.test']],
    ['a linked directory', dirLink, ['*']],
    ['a capability that containerd lacks', { ...dirLink, 'a.test/hosts.toml': withReferrers }, ['*']],
    ['a directory with only a CA', { 'a.test/ca.crt': 'CA', 'b.test': '-> a.test/' }, ['a.test']],
    ['a linked _default', { ...original, _default: '-> a.test' }, ['a.test']],
    ['links to _default', toDefault, ['*']],
  ]
  const modes = [
    ['', ''],
    [current, ''],
    ['resolveTags: fresh', ''],
    [current, 'rancher/k3s/agent/etc/containerd/certs.d'],
  ]
  for (const [name, files, listed, unmirrored = []] of cases)
    it(`are never sent to each other with ${name}, and are restored`, async () => {
      for (const [mode, subdirectory] of modes) {
        const certsDir = await lab.lay(files, subdirectory)
        const initial = await tree(certsDir)
        await lab.configure(certsDir, mirroring(...listed), mode)
        const again = await lab.configure(certsDir, mirroring(...listed), mode)
        assert.deepEqual([again.changes, again.refused], [[], []])
        for (const registry of Object.keys(files).flatMap((path) => path.match(/^\w[^/]*/) ?? [])) {
          const { server, host = {} } = await again.read(registry)
          const own = `https://${registry}`
          const asked = [...Object.keys(host), String(server) || own].map((url) => new URL(url).origin)
          assert.deepEqual(
            new Set(asked),
            new Set([
              own,
              ...(unmirrored.includes(registry) ? [] : [mirror]),
              ...('a.test/ca.crt' in files ? [] : [cache]),
            ]),
          )
        }
        await cleanupHosts({ certsDir })
        assert.deepEqual(await tree(certsDir), initial)
      }
    })

  const ownSettings = {
    endpoints: ['mirrors: {a.test: {endpoint: ["https://only-a.test"]}}', ''],
    credentials: [`${mirroring('a.test')}\nconfigs: {a.test: {auth: {username: u, password: p}}}`, ''],
    'TLS settings': [`${mirroring('a.test')}\nconfigs: {a.test: {tls: {insecure_skip_verify: true}}}`, ''],
    block: [mirroring('a.test'), 'blockedRegistries: [a.test]'],
  } as const
  for (const [name, [registries, more]] of Object.entries(ownSettings)) {
    const configure = async (files: Files) =>
      lab.configure(await lab.lay(files), registries, `${current}\n${more}`)

    it(`do not pass on their ${name} through a linked file`, async () => {
      const { read, notes } = await configure(fileLink)
      assert.deepEqual(await read('a.test'), await (await configure(original)).read('a.test'))
      assert.deepEqual([await read('b.test'), count(notes, 'wrong')], [structuredClone(parse(shared)), 0])
    })

    it(`keep their ${name} beside a linked directory, which is an error`, async () => {
      const { read, notes } = await configure(dirLink)
      assert.deepEqual(await read('a.test'), await (await configure(original)).read('a.test'))
      assert.equal(count(notes, 'wrong'), 1)
    })
  }

  it('keep their own fallback if the target is also their cache', async () => {
    const text = shared.replace(cache, 'https://a.test')
    for (const [registries, more] of Object.values(ownSettings)) {
      const configure = async (files: Files) =>
        lab.configure(await lab.lay({ ...files, 'a.test/hosts.toml': text }), registries, more)
      const { host = {}, ...fallback } = await (await configure(fileLink)).read('b.test')
      assert.deepEqual([Object.keys(host), fallback], [['https://a.test'], { server: '' }])
      assert.equal(count((await configure(dirLink)).notes, 'wrong'), 1)
    }
  })

  it('share the credentials of their common cache', async () => {
    const registries = `${mirroring('a.test')}\nconfigs: {cache.test: {auth: {username: u, password: p}}}`
    for (const files of [fileLink, dirLink]) {
      const certsDir = await lab.lay(files)
      const { read, notes } = await lab.configure(certsDir, registries, current)
      const { host = {}, ...fallback } = await read('b.test')
      assert.deepEqual(
        Object.entries(host).filter(([url]) => url !== mirror),
        [[cache, { capabilities: ['pull', 'resolve'], header: { Authorization: `Basic ${btoa('u:p')}` } }]],
      )
      assert.deepEqual([fallback, count(notes, 'wrong')], [{ server: '' }, 0])
      assert.equal((await stat(join(certsDir, 'b.test/hosts.toml'))).mode & 0o777, 0o600)
    }
  })

  it('send only the credentials in configs, however the file spells the header', async () => {
    const registries = `${mirroring('a.test')}\nconfigs: {cache.test: {auth: {username: u, password: p}}}`
    const text = `${shared}[host."${cache}".header]\nauthorization = "old"\nx-team = "shop"\n`
    const header = { Authorization: `Basic ${btoa('u:p')}`, 'x-team': 'shop' }
    for (const files of [fileLink, dirLink]) {
      const { read } = await lab.configure(await lab.lay({ ...files, 'a.test/hosts.toml': text }), registries)
      for (const registry of ['a.test', 'b.test']) {
        const { host = {} } = await read(registry)
        assert.deepEqual(
          Object.entries(host).filter(([url]) => url !== mirror),
          [[cache, { capabilities: ['pull', 'resolve'], header }]],
        )
      }
    }
  })

  it('do not get the endpoints of a target that is only their cache', async () => {
    const text = shared.replace('""', '"https://b.test"').replace(cache, 'https://a.test')
    const certsDir = await lab.lay({ ...fileLink, 'a.test/hosts.toml': text })
    const { read } = await lab.configure(certsDir, ownSettings.endpoints[0])
    assert.deepEqual(await read('b.test'), structuredClone(parse(text)))
  })

  it('get a warning for a lost second entry, until the directory is a copy', async () => {
    const certsDir = await lab.lay(dirLink)
    const warnings = async (mode: string) =>
      count((await lab.configure(certsDir, mirroring('a.test'), mode)).notes, 'warning')
    assert.deepEqual([await warnings(''), await warnings(current)], [0, 1])
    await rm(join(certsDir, 'b.test'))
    await cp(join(certsDir, 'a.test'), join(certsDir, 'b.test'), { recursive: true })
    assert.equal(await warnings(current), 0)
    assert.equal(await readFile(join(certsDir, 'b.test/hosts.toml'), 'utf8'), shared)
  })

  const aliases: [string, string, Files][] = [
    ['docker.io', 'registry-1.docker.io', { 'docker.io/hosts.toml': shared }],
    ['a.test', 'a.test:443', original],
    ['a.test', 'b.test', { 'a.test/hosts.toml': shared.replace('""', '"https://a.test"') }],
  ]
  for (const [registry, alias, files] of aliases)
    it(`keep the second entry if ${alias} has the server of ${registry} anyway`, async () => {
      for (const link of [
        { [alias]: `-> ${registry}` },
        { [`${alias}/hosts.toml`]: `-> ../${registry}/hosts.toml` },
      ]) {
        const certsDir = await lab.lay({ ...files, ...link })
        const initial = await tree(certsDir)
        await lab.configure(certsDir, mirroring(registry), current)
        const { refused, changes, read } = await lab.configure(certsDir, mirroring(registry), current)
        assert.deepEqual(
          [refused, changes, Object.keys((await read(alias)).host ?? {}).at(-1)],
          [[], [], `${mirror}/after`],
        )
        await cleanupHosts({ certsDir })
        assert.deepEqual(await tree(certsDir), initial)
      }
    })

  it("never read another registry's file between two operations", async () => {
    const certsDir = await lab.lay(chain)
    const names = ['a.test', 'b.test', 'c.test']
    assert.deepEqual((await lab.configure(certsDir, mirroring(...names))).written, names.toReversed())
    const backwards = await lab.lay({
      'b.test/hosts.toml': shared,
      'a.test/hosts.toml': '-> ../b.test/hosts.toml',
    })
    await lab.configure(backwards, mirroring('a.test', 'b.test'))
    assert.deepEqual((await cleanupHosts({ certsDir: backwards })).removed, ['b.test', 'a.test'])
  })

  it('keep the settings and the link if a file is linked to a generated one', async () => {
    const certsDir = await lab.lay(original)
    const [target, link] = [join(certsDir, 'a.test/hosts.toml'), join(certsDir, 'b.test/hosts.toml')]
    await lab.configure(certsDir, mirroring('*'))
    await mkdir(join(certsDir, 'b.test'))
    await symlink(target, link)
    const { server, host = {} } = await (await lab.configure(certsDir, mirroring('*'))).read('b.test')
    assert.deepEqual([server, Object.keys(host)], ['', [mirror, cache]])
    await cleanupHosts({ certsDir })
    assert.equal(await readlink(link), target)
  })

  it('do not affect other registries if their links form a loop', async () => {
    const certsDir = await lab.lay({ ...fileLink, 'a.test/hosts.toml': '-> ../b.test/hosts.toml' })
    assert.deepEqual((await lab.configure(certsDir, mirroring('c.test'))).written, ['c.test'])
  })
})
