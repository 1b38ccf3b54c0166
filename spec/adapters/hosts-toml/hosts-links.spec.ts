import assert from 'node:assert/strict'
import { mkdir, readlink, stat, symlink } from 'node:fs/promises'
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
    ['a directory with only a CA', { 'a.test/ca.crt': 'CA', 'b.test': '-> a.test/' }, ['a.test'], ['b.test']],
    ['a linked _default', { ...original, _default: '-> a.test' }, ['a.test'], ['_default']],
    ['links to _default', toDefault, ['*']],
  ]
  const modes = [
    ['', ''],
    [current, ''],
    ['resolveTags: true', ''],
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

    for (const [kind, files] of Object.entries({ file: fileLink, directory: dirLink }))
      it(`do not pass on their ${name} through a linked ${kind}`, async () => {
        const { read, notes } = await configure(files)
        assert.deepEqual(await read('a.test'), await (await configure(original)).read('a.test'))
        assert.deepEqual([await read('b.test'), notes], [structuredClone(parse(shared)), []])
      })
  }

  it('keep their own fallback if the target is also their cache', async () => {
    const text = shared.replace(cache, 'https://a.test')
    for (const [registries, more] of Object.values(ownSettings))
      for (const files of [fileLink, dirLink]) {
        const { read } = await lab.configure(
          await lab.lay({ ...files, 'a.test/hosts.toml': text }),
          registries,
          more,
        )
        const { host = {}, ...fallback } = await read('b.test')
        assert.deepEqual([Object.keys(host), fallback], [['https://a.test'], { server: '' }])
      }
  })

  it('share the credentials of their common cache', async () => {
    const registries = `${mirroring('a.test')}\nconfigs: {cache.test: {auth: {username: u, password: p}}}`
    for (const files of [fileLink, dirLink]) {
      const certsDir = await lab.layReadable(files)
      const modeOfLink = async () => (await stat(join(certsDir, 'b.test/hosts.toml'))).mode & 0o777
      await lab.configure(certsDir, mirroring('a.test'), current)
      assert.equal(await modeOfLink(), 0o644)
      const { read, notes } = await lab.configure(certsDir, registries, current)
      const { host = {}, ...fallback } = await read('b.test')
      assert.deepEqual(
        Object.entries(host).filter(([url]) => url !== mirror),
        [[cache, { capabilities: ['pull', 'resolve'], header: { Authorization: `Basic ${btoa('u:p')}` } }]],
      )
      assert.deepEqual([fallback, count(notes, 'wrong')], [{ server: '' }, 0])
      assert.equal(await modeOfLink(), 0o600)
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

  it('each get their own second entry', async () => {
    const { read } = await lab.configure(await lab.lay(dirLink), mirroring('*'), current)
    for (const name of ['a.test', 'b.test'])
      assert.deepEqual(Object.keys((await read(name)).host ?? {}).slice(2), [
        `https://${name}#attempt-1`,
        `https://${name}#attempt-2`,
        `${mirror}/after`,
      ])
  })

  const aliases: [string, string, Files][] = [
    ['docker.io', 'registry-1.docker.io', { 'docker.io/hosts.toml': shared }],
    ['a.test', 'a.test:443', original],
  ]
  for (const [registry, alias, files] of aliases)
    it(`keep the second entry if ${alias} is only another name of ${registry}`, async () => {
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
