import assert from 'node:assert/strict'
import { mkdir, readdir, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { cleanupHosts } from '../../../lib/adapters/hosts-toml/configure.ts'
import { findHostsToml } from '../../../lib/adapters/hosts-toml/configured-hosts.ts'
import { readHosts } from '../../../lib/adapters/hosts-toml/hosts-folder.ts'
import { withProbeName } from '../../../lib/adapters/hosts-toml/probe-hosts.ts'
import { tempFolder } from '../../support/temp-folder.ts'

const cache = 'https://cache.test/v2/hub'

async function withDefault() {
  const dir = await tempFolder('certs')
  await mkdir(join(dir.path, '_default'))
  const settings = 'override_path = true\nca = "ca.pem"\nclient = "/client.pem"\nheader.x-key = "secret"'
  await writeFile(join(dir.path, '_default', 'hosts.toml'), `server = ""\n[host."${cache}"]\n${settings}`)
  return dir
}

it('leads only to one endpoint, with its settings, and only during the probe', async () => {
  await using dir = await withDefault()
  const fileFor = (url: string) =>
    withProbeName(dir.path, 'docker.io', url, (name) => findHostsToml(dir.path, name))
  const file = await fileFor(cache)
  assert.deepEqual(file?.hosts, [])
  assert.partialDeepStrictEqual(file?.server, {
    url: cache,
    overridePath: true,
    ca: ['../_default/ca.pem'],
    client: [['/client.pem']],
    headers: { 'x-key': 'secret' },
  })
  assert.equal((await fileFor('https://registry-1.docker.io/v2'))?.server.url, 'https://registry-1.docker.io')
  assert.equal(await fileFor('https://removed.test/v2'), undefined)
  assert.deepEqual(await readdir(dir.path), ['_default'])
})

it('is private, counts as no registry, and is removed by cleanup', async () => {
  await using dir = await withDefault()
  const left = await withProbeName(dir.path, 'docker.io', cache, async (name) => {
    assert.equal((await stat(join(dir.path, name, 'hosts.toml'))).mode & 0o077, 0)
    assert.equal((await readHosts(dir.path)).length, 1)
    await cleanupHosts({ certsDir: dir.path })
    return readdir(dir.path)
  })
  assert.deepEqual(left, ['_default'])
})

it('is not created once the node is stopping, which may have removed the others already', async () => {
  await using dir = await withDefault()
  const stop = new AbortController()
  const probing = withProbeName(dir.path, 'docker.io', cache, () => readdir(dir.path), {
    signal: stop.signal,
  })
  stop.abort()
  assert.equal(await probing, undefined)
})
