import assert from 'node:assert/strict'
import { mkdir, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { cleanupHosts } from '../../../lib/adapters/hosts-toml/configure.ts'
import { type CertsLab, startCertsLab, tree } from './certs-lab.ts'

const shared = 'mirrors: {r.test: }'

let lab: CertsLab
before(async () => {
  lab = await startCertsLab()
})
after(() => lab[Symbol.asyncDispose]())

describe('warnings during planning', () => {
  it('omits an unusable TLS file and reports its position', async () => {
    const certsDir = await lab.lay({
      'r.test/ca.crt': 'no certificate',
      'r.test/a.cert': 'CERT',
      'r.test/a.key': 'CA',
    })
    const registries = `mirrors: {r.test: {endpoint: [e.test]}}
configs:
  e.test: {tls: {ca_file: /gone/ca.pem}}
  f.test: {tls: {ca_file: trust/h/server-ca.crt, cert_file: client.crt, key_file: client.key}}`
    const { read, notes, written } = await lab.configure(certsDir, registries)
    assert.deepEqual(written, ['r.test', 'f.test'])
    const endpoint = { 'https://e.test/v2': { capabilities: ['pull', 'resolve'] } }
    assert.deepEqual(await read('r.test'), { server: '', host: { ...lab.loginEntry, ...endpoint } })
    assert.deepEqual(await read('f.test'), { server: 'https://f.test', ca: lab.ca, host: {} })
    const [server, key, missing, relative] = notes.toSorted()
    const file = join(lab.path, 'registries.yaml')
    const hosts = join(certsDir, 'r.test')
    assert.equal(
      server,
      `wrong: ${hosts}/hosts.toml: ${hosts}/a.key contains no unencrypted private key, so it is omitted from hosts.toml: it would break all pulls from r.test; restore the file, or correct its path`,
    )
    assert.match(key ?? '', /ca\.crt holds no certificate, so it is omitted/)
    assert.match(
      missing ?? '',
      new RegExp(`^wrong: ${file}:3:3: /gone/ca.pem does not exist, so it is omitted`),
    )
    assert.match(relative ?? '', new RegExp(`^wrong: ${file}:4:3: ${lab.path}/client.crt does not exist`))
  })

  it('reports an invalid hosts.toml with its line and a fix', async () => {
    const certsDir = await lab.lay({ 'r.test/hosts.toml': 'server = "x"\nserver =\n', 'r.test/ca.crt': 'CA' })
    const { read, notes } = await lab.configure(certsDir, shared)
    assert.deepEqual(await read('r.test'), { server: '', ca: 'ca.crt', host: lab.loginEntry })
    assert.match(
      notes.join(),
      /hosts\.toml:2:\d+: the TOML syntax is invalid, so containerd and Starling ignore this file/,
    )
    assert.match(notes.join(), /configs in \S+registries\.yaml: {"r\.test": {tls: {ca_file: …}}}/)
  })

  it('keeps the referrers capability only if containerd supports it, without a warning', async () => {
    const capabilities = ['pull', 'resolve', 'referrers']
    const text = `server = "https://r.test"\n[host."https://c.test"]\ncapabilities = ${JSON.stringify(capabilities)}\n`
    for (const isNew of [true, false]) {
      const certsDir = await lab.lay({ 'r.test/hosts.toml': text })
      const { notes, read } = await lab.configure(certsDir, shared, '', '/nowhere', isNew)
      assert.deepEqual(notes, [])
      assert.deepEqual(await read('r.test'), {
        server: 'https://r.test',
        host: {
          ...lab.entry,
          'https://c.test': { capabilities: isNew ? capabilities : ['pull', 'resolve'] },
        },
      })
    }
  })

  it('omits a host with only the referrers capability if containerd does not support it', async () => {
    const text = 'server = "https://r.test"\n[host."https://c.test"]\ncapabilities = ["referrers"]\n'
    const { read } = await lab.configure(
      await lab.lay({ 'r.test/hosts.toml': text }),
      shared,
      '',
      '/nowhere',
      false,
    )
    assert.deepEqual(await read('r.test'), { server: 'https://r.test', host: lab.entry })
  })

  it('reports a registry that bypasses "*" through a symbolic link', async () => {
    const elsewhere = await lab.lay({ 'ca.crt': 'CA' })
    const certsDir = await lab.lay({ 'r.test': `-> ${elsewhere}` })
    const { notes, written, refused } = await lab.configure(certsDir, 'mirrors: {"*": }')
    assert.deepEqual([written, refused], [['_default', 'r.test:443'], []])
    assert.equal(notes.length, 1)
    assert.match(
      notes.join(),
      /r\.test: this directory overrides _default, so "\*" does not apply to r\.test/,
    )
    assert.match(notes.join(), /replace it with a regular directory containing the same files$/)
    assert.match((await lab.apart(certsDir, 'mirrors: {"*": }')) ?? '', /^"\*" does not apply to r\.test: /)
  })

  it('does not modify a symlinked directory', async () => {
    const elsewhere = await lab.lay({ 'ca.crt': 'CA' })
    const certsDir = await lab.lay({ 'r.test': `-> ${elsewhere}`, _default: `-> ${elsewhere}` })
    const before = await tree(elsewhere)
    const { refused, read } = await lab.configure(certsDir, 'mirrors: {r.test: , s.test: }')
    assert.match(
      refused.map(({ folder, reason }) => `${folder}: ${reason}`).join(),
      /^r\.test: the directory is a symbolic link/,
    )
    assert.deepEqual(await read('s.test'), {
      server: '',
      ca: '../_default/ca.crt',
      host: lab.loginEntry,
    })
    assert.deepEqual(await tree(elsewhere), before)
  })
})

describe('registries with their own directory', () => {
  const all = 'mirrors: {"*": }'
  const files = {
    'r.test_5000_/ca.crt': 'CA',
    'login.test/hosts.toml': 'server = "https://login.test"\n[header]\nAuthorization = "Basic x"\n',
    'localhost:5000/ca.crt': 'CA',
  }

  it('are mirrored by "*", keep their settings, and are restored afterwards', async () => {
    const certsDir = await lab.lay(files)
    const before = await tree(certsDir)
    const { written, notes, read } = await lab.configure(certsDir, all, 'disable-default-endpoint: true\n')
    assert.deepEqual(written.toSorted(), ['_default', 'login.test', 'login.test:443', 'r.test_5000_'])
    assert.deepEqual(notes, [])
    assert.deepEqual(await read('r.test_5000_'), {
      server: '',
      ca: 'ca.crt',
      host: lab.loginEntry,
    })
    const header = { Authorization: 'Basic x' }
    assert.deepEqual(await read('login.test'), { server: 'https://login.test', header, host: lab.entry })
    const again = await lab.configure(certsDir, all, 'disable-default-endpoint: true\n')
    assert.deepEqual([again.written, again.removed], [[], []])
    await cleanupHosts({ certsDir })
    assert.deepEqual(await tree(certsDir), before)
  })

  it('are reported until starling configure has run', async () => {
    const certsDir = await lab.lay({})
    await lab.configure(certsDir, all)
    assert.equal(await lab.apart(certsDir, all), undefined)
    await mkdir(join(certsDir, 'login.test'))
    assert.match((await lab.apart(certsDir, all)) ?? '', /apply to login\.test: .*; run starling configure$/)
    assert.equal(await lab.apart(certsDir, shared), undefined)
    await lab.configure(certsDir, all)
    assert.equal(await lab.apart(certsDir, all), undefined)
  })
})

describe("Docker's certs.d", () => {
  const elsewhere = { 'r.test/ca.crt': 'CA', 'own.test:5000/ca.crt': 'CA', 'localhost:5000/ca.crt': 'CA' }

  it('is not hidden by a generated registry directory', async () => {
    const dockerDir = await lab.lay(elsewhere)
    const certsDir = await lab.lay({})
    const { read, written } = await lab.configure(certsDir, shared, '', dockerDir)
    assert.deepEqual(written, ['r.test'])
    const file = join(dockerDir, 'r.test', 'ca.crt')
    assert.deepEqual(await read('r.test'), { server: '', ca: file, host: lab.loginEntry })
  })

  it('is not hidden by a generated _default', async () => {
    const dockerDir = await lab.lay(elsewhere)
    const certsDir = await lab.lay({ 'r.test/x': '' })
    const { read, written } = await lab.configure(certsDir, 'mirrors: {"*": }', '', dockerDir)
    assert.deepEqual(written.toSorted(), ['_default', 'localhost:5000', 'own.test:5000', 'r.test'])
    const file = join(dockerDir, 'own.test:5000', 'ca.crt')
    assert.deepEqual(await read('own.test:5000'), {
      server: '',
      ca: file,
      host: lab.loginEntry,
    })
    const local = join(dockerDir, 'localhost:5000', 'ca.crt')
    assert.deepEqual(await read('localhost:5000'), { server: '', ca: local, host: {} })
    const again = await lab.configure(certsDir, 'mirrors: {"*": }', '', dockerDir)
    assert.deepEqual([again.written, again.removed], [[], []])
    await cleanupHosts({ certsDir })
    assert.deepEqual(await readdir(certsDir), ['r.test'])
  })

  it('is ignored if a foreign _default exists', async () => {
    const dockerDir = await lab.lay(elsewhere)
    const certsDir = await lab.lay({ '_default/hosts.toml': '[host."https://cache.test"]\n' })
    const { read } = await lab.configure(certsDir, 'mirrors: {r.test: , "*": }', '', dockerDir)
    assert.deepEqual(await read('r.test'), {
      server: '',
      host: { ...lab.loginEntry, 'https://cache.test': {} },
    })
  })
})

describe('a registry directory', () => {
  it('is generated in both the configured and the canonical case', async () => {
    const certsDir = await lab.lay({})
    const registries = `mirrors:
  "Registry.lan:5000": {}
  "https://ghcr.io": {}
  "quay.io/": {}
  "registry.example.com.": {}
  "registry-1.docker.io": {}`
    const { written, notes } = await lab.configure(certsDir, registries)
    assert.deepEqual(written.toSorted(), [
      'Registry.lan:5000',
      'docker.io',
      'ghcr.io',
      'quay.io',
      'registry-1.docker.io',
      'registry.example.com',
      'registry.lan:5000',
    ])
    assert.deepEqual(notes, [])
  })
})
