import assert from 'node:assert/strict'
import { rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { cleanupHosts } from '../../../lib/adapters/hosts-toml/configure.ts'
import { dockerSettingsOf, isInRanges } from '../../../lib/adapters/hosts-toml/docker-rules.ts'
import { nerdctlLines } from '../../../lib/tools/check/nerdctl-check.ts'
import { fc } from '../../support/fast-check.ts'
import { type CertsLab, type Files, mirror, startCertsLab, tree } from './certs-lab.ts'

const all = 'mirrors: {"*": }'
let lab: CertsLab
before(async () => {
  lab = await startCertsLab()
})
after(() => lab[Symbol.asyncDispose]())

describe("Docker's settings", () => {
  const host = '192.0.2.7:5000'
  const insecure = { 'insecure-registries': [`HTTP://${host}`] }
  const textOf = (settings: object) => JSON.stringify({ ...settings, pidfile: '/nowhere' })

  async function dockerHost(settings: object, files: Files = {}) {
    const certsDir = await lab.lay(files)
    const dir = await lab.lay({ 'certs.d': `-> ${certsDir}`, 'daemon.json': textOf(settings) })
    const configure = (registries = all, more = '') =>
      lab.configure(certsDir, registries, more, join(dir, 'certs.d'))
    return { certsDir, dir, configure }
  }

  it('are read from a file in any encoding that Docker accepts', async () => {
    const text = `\ufeff${textOf(insecure)}\r\n`
    for (const bytes of [
      Buffer.from(text),
      Buffer.from(text, 'utf16le'),
      Buffer.from(text, 'utf16le').swap16(),
    ]) {
      const { dir, configure } = await dockerHost({})
      await writeFile(join(dir, 'daemon.json'), bytes)
      const expected = { server: `http://${host}`, skip_verify: true, host: lab.loginEntry }
      assert.deepEqual(await (await configure()).read(host), expected)
    }
  })

  it('stay in the files while daemon.json is invalid', async () => {
    const { certsDir, dir, configure } = await dockerHost(insecure)
    await configure()
    const before = await tree(certsDir)
    await writeFile(join(dir, 'daemon.json'), '{"insecure-registries": [')
    await assert.rejects(configure(), { code: 'CONFIG_INVALID' })
    assert.deepEqual(await tree(certsDir), before)
  })

  it('do not apply to a directory that Docker does not read, which a Docker host reports', async () => {
    const { dir, configure } = await dockerHost(insecure)
    await rm(join(dir, 'certs.d'))
    const { written, notes } = await configure(all, 'store: {namespaces: [moby]}\n')
    assert.deepEqual([written, notes.length], [['_default'], 1])
  })

  it('do not apply to a file for which Docker already ignored them', async () => {
    const { configure } = await dockerHost(insecure, {
      [`${host}/hosts.toml`]: '[host."https://cache.test"]\n',
    })
    assert.equal((await (await configure()).read(host)).skip_verify, undefined)
  })

  it('do not enable a disabled default endpoint', async () => {
    const { read } = await (await dockerHost(insecure)).configure(all, 'disable-default-endpoint: true\n')
    assert.deepEqual(await read(host), { ...lab.entry[mirror], server: mirror, host: {} })
  })

  it('add mirrors after the endpoints of "*"', async () => {
    const { configure } = await dockerHost({ 'registry-mirrors': ['http://b.test', 'http://a.test'] })
    const { read } = await configure('mirrors: {"*": {endpoint: [e.test]}}')
    const urls = Object.keys((await read('docker.io')).host ?? {})
    assert.deepEqual(urls, [mirror, 'https://e.test/v2', 'http://b.test', 'http://a.test'])
  })

  it('apply a range to the named registries in it, but not to their endpoints', async () => {
    const { configure } = await dockerHost({ 'insecure-registries': ['192.0.2.0/28'] })
    const { read } = await configure(`mirrors: {"${host}": {endpoint: [192.0.2.8]}, 192.0.2.99: }`)
    assert.deepEqual(await read(host), {
      server: `http://${host}`,
      skip_verify: true,
      host: { ...lab.loginEntry, 'https://192.0.2.8/v2': { capabilities: ['pull', 'resolve'] } },
    })
    assert.deepEqual(await read('192.0.2.99'), { server: '', host: lab.loginEntry })
  })

  it('never yield a path or an unusable range', async () => {
    const range = fc
      .tuple(fc.oneof(fc.ipV4(), fc.ipV6(), fc.constant('..')), fc.nat(200))
      .map((parts) => parts.join('/'))
    await fc.assert(
      fc.property(fc.array(fc.oneof(fc.string(), range)), (values) => {
        const { insecureHosts, insecureRanges } = dockerSettingsOf('', values, values)
        for (const address of ['192.0.2.1', '::1']) isInRanges(address, insecureRanges)
        assert.ok(insecureHosts.every((name) => !/^\.|\//.test(name)))
      }),
    )
  })
})

describe('nerdctl', () => {
  it('finds the settings of a registry under port 443 while _default exists', async () => {
    const certsDir = await lab.lay({ 'r.test/ca.crt': 'CA' })
    const original = await tree(certsDir)
    const { read } = await lab.configure(certsDir, all)
    assert.deepEqual(await read('r.test:443'), { server: '', ca: '../r.test/ca.crt', host: lab.loginEntry })
    assert.deepEqual((await lab.configure(certsDir, all)).changes, [])
    assert.deepEqual((await lab.configure(certsDir, 'mirrors: {r.test: }')).removed.toSorted(), [
      '_default',
      'r.test:443',
    ])
    await lab.configure(certsDir, all)
    await cleanupHosts({ certsDir })
    assert.deepEqual(await tree(certsDir), original)
  })

  it('keeps an existing directory for that port', async () => {
    const certsDir = await lab.lay({ 'r.test/ca.crt': 'CA', 'r.test:443/other.crt': 'CA' })
    assert.equal((await (await lab.configure(certsDir, all)).read('r.test:443')).ca, 'other.crt')
  })

  it('gets copies of credentials only in files with mode 0600', async () => {
    const certsDir = await lab.layReadable({
      'localhost/hosts.toml': '[header]\nAuthorization = "Basic x"\n',
    })
    await lab.configure(certsDir, `${all}\nconfigs: {r.test: {auth: {username: u, password: p}}}`)
    for (const folder of ['r.test:443', 'localhost:443'])
      assert.equal((await stat(join(certsDir, folder, 'hosts.toml'))).mode & 0o777, 0o600)
  })

  it('is reported if insecure_registry is set with containerd 1.x', async () => {
    const file = join(await lab.lay({ 'nerdctl.toml': 'insecure_registry = true\n' }), 'nerdctl.toml')
    assert.equal((await nerdctlLines(async () => [1, 7], file))[0]?.code, 'CONFIG_INEFFECTIVE')
    assert.deepEqual(await nerdctlLines(async () => [2, 1], file), [])
  })
})
