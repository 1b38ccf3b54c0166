import assert from 'node:assert/strict'
import { mkdir, mkdtemp, readdir, readFile, rm, stat, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, it } from 'node:test'
import { configureHosts } from '../../../lib/adapters/hosts-toml/configure.ts'
import type { HostsDisk } from '../../../lib/adapters/hosts-toml/hosts-disk.ts'
import { ownerOf } from '../../../lib/adapters/hosts-toml/hosts-toml.ts'
import { parseConfig } from '../../../lib/base/config/config-file.ts'
import { parseRegistries, type RegistriesPlan } from '../../../lib/base/config/registries-file.ts'
import type { NodeConfig } from '../../../lib/base/core/config.ts'
import { StarlingError } from '../../../lib/base/core/errors.ts'
import { dyingDisk } from './dying-disk.ts'

let dir = ''
let certsDir = ''
let config: NodeConfig

beforeEach(async () => {
  dir = await mkdtemp(join(tmpdir(), 'starling-configure-'))
  certsDir = join(dir, 'etc', 'certs.d')
  await mkdir(join(dir, 'trust'))
  for (const name of ['server-ca.crt', 'client.crt', 'client.key']) {
    await writeFile(join(dir, 'trust', name), '')
  }
  const text = 'trust: {dir: trust}\ncertsDir: etc/certs.d\n'
  config = parseConfig(text, 'c.yaml', { hostname: 'h', folder: dir })
})

afterEach(() => rm(dir, { recursive: true, force: true }))

const mirrorsOf = (...names: string[]): RegistriesPlan =>
  parseRegistries(`mirrors:\n${names.map((name) => `  "${name}":\n`).join('')}`, 'r.yaml')

const run = (registries: RegistriesPlan, disk?: HostsDisk, port = 6443) =>
  configureHosts({
    config: { ...config, registry: { ...config.registry, listen: [{ host: '0.0.0.0', port }] } },
    registries,
    ...(disk === undefined ? {} : { disk }),
  })

const hostsOf = (folder: string) => readFile(join(certsDir, folder, 'hosts.toml'), 'utf8')

/** The text of every hosts.toml that containerd would find, by directory. */
async function snapshot(): Promise<Record<string, string>> {
  const state: Record<string, string> = {}
  for (const folder of (await readdir(certsDir).catch(() => [])).filter((name) => !name.startsWith('.'))) {
    state[folder] = await hostsOf(folder).catch(() => 'no file')
  }
  return state
}

describe('configure', () => {
  it('writes a file for each mirrored registry, and is idempotent', async () => {
    const first = await run(mirrorsOf('docker.io', 'r.example.com:5000', '*'))
    assert.deepEqual(first.written, ['docker.io', 'r.example.com:5000', '_default'])
    const before = await stat(join(certsDir, 'docker.io', 'hosts.toml'))
    const second = await run(mirrorsOf('docker.io', 'r.example.com:5000', '*'))
    assert.deepEqual(second.unchanged, ['docker.io', 'r.example.com:5000', '_default'])
    assert.deepEqual([second.written, second.removed, second.refused], [[], [], []])
    const after = await stat(join(certsDir, 'docker.io', 'hosts.toml'))
    assert.equal(after.mtimeMs, before.mtimeMs)
    assert.equal(after.ino, before.ino)
  })

  it('updates the port, and removes registries that are no longer mirrored', async () => {
    await run(mirrorsOf('docker.io', 'quay.io'))
    const result = await run(mirrorsOf('docker.io'), undefined, 7443)
    assert.deepEqual([result.written, result.removed], [['docker.io'], ['quay.io']])
    assert.match(await hostsOf('docker.io'), /https:\/\/127\.0\.0\.1:7443/)
    assert.deepEqual(Object.keys(await snapshot()), ['docker.io'])
  })

  it('preserves foreign files, edited files and unrelated files', async () => {
    await run(mirrorsOf('docker.io', 'quay.io'))
    await mkdir(join(certsDir, 'ghcr.io'))
    await writeFile(join(certsDir, 'ghcr.io', 'hosts.toml'), 'server = "https://mine"\n')
    await writeFile(join(certsDir, 'docker.io', 'hosts.toml'), '# mine\n', { flag: 'a' })
    await writeFile(join(certsDir, 'quay.io', 'ca.crt'), 'mine')
    const result = await run(mirrorsOf('docker.io', 'ghcr.io'))
    assert.deepEqual(result.refused, [])
    assert.match(await hostsOf('docker.io'), /^# mine$/m)
    const kept = await readFile(join(certsDir, 'ghcr.io', 'hosts.toml.kept-by-starling'), 'utf8')
    assert.equal(kept, 'server = "https://mine"\n')
    assert.deepEqual(await readdir(join(certsDir, 'quay.io')), ['ca.crt'])
  })

  it('does not write through symbolic links', async () => {
    await mkdir(join(dir, 'elsewhere'))
    await mkdir(certsDir, { recursive: true })
    await symlink(join(dir, 'elsewhere'), join(certsDir, 'docker.io'))
    const result = await run(mirrorsOf('docker.io'))
    assert.deepEqual(
      result.refused.map((refusal) => refusal.folder),
      ['docker.io'],
    )
    assert.deepEqual(await readdir(join(dir, 'elsewhere')), [])
  })

  it('rejects missing trust files, which would break every pull', async () => {
    await rm(join(dir, 'trust', 'client.key'))
    await assert.rejects(run(mirrorsOf('docker.io')), (error) => {
      assert(error instanceof StarlingError && error.code === 'TRUST_FILE_INVALID')
      return error.format().includes('client.key: cannot read this file')
    })
    assert.deepEqual(await snapshot(), {})
  })

  it('reports a certsDir that is not a directory', async () => {
    await writeFile(join(dir, 'etc'), '')
    await assert.rejects(run(mirrorsOf('docker.io')), (error) => {
      assert(error instanceof StarlingError && error.code === 'CONFIG_INVALID')
      return error.format().startsWith(`${certsDir}: cannot update the directory (ENOTDIR)`)
    })
  })

  it('replaces each file atomically, and recovers from a crash at any step', async () => {
    await run(mirrorsOf('docker.io', 'quay.io'))
    const old = await snapshot()
    const wanted = mirrorsOf('docker.io', 'ghcr.io')
    const dry = dyingDisk(Number.POSITIVE_INFINITY)
    await run(wanted, dry.disk, 7443)
    const fresh = await snapshot()
    assert(dry.steps() > 8)
    for (let failAt = 1; failAt <= dry.steps(); failAt += 1) {
      await rm(certsDir, { recursive: true })
      await run(mirrorsOf('docker.io', 'quay.io'))
      await assert.rejects(run(wanted, dyingDisk(failAt).disk, 7443))
      const state = await snapshot()
      for (const folder of new Set([...Object.keys(old), ...Object.keys(fresh), ...Object.keys(state)])) {
        assert([old[folder], fresh[folder]].includes(state[folder]), `${folder} when killed at ${failAt}`)
      }
      await run(wanted, undefined, 7443)
      assert.deepEqual(await snapshot(), fresh)
      const everything = await readdir(certsDir, { recursive: true })
      assert.deepEqual(
        everything.filter((name) => /\.starling-\d/.test(name)),
        [],
      )
    }
    assert(Object.values(fresh).every((text) => ownerOf(text) === 'ours'))
  })
})
