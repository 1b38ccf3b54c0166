import assert from 'node:assert/strict'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { runOrFail } from '../processes.ts'
import { tempFolder } from '../temp-folder.ts'

const servers = ['kube-apiserver', 'kube-controller-manager', 'kube-scheduler']
const nodes = ['kubelet', 'kube-proxy']
const all = [...servers, ...nodes]
const cache = 'starling-tests/conda-forge'

/** Selects a release on a machine with these directories, each with a version and its programs. All but the cache are on `PATH`. */
async function select(dirs: Readonly<Record<string, readonly [string, readonly string[]]>>) {
  await using home = await tempFolder('releases')
  for (const [dir, [version, names]] of Object.entries(dirs)) {
    await mkdir(join(home.path, dir), { recursive: true })
    for (const name of names)
      await writeFile(join(home.path, dir, name), `#!/bin/sh\necho Kubernetes ${version}\n`, { mode: 0o755 })
  }
  const script = `import { newestKubernetes } from '${import.meta.resolve('./release.ts')}'
    console.log(JSON.stringify(await newestKubernetes()))`
  const path = Object.keys(dirs).flatMap((dir) => (dir === cache ? [] : join(home.path, dir)))
  const env = { PATH: path.join(':'), XDG_CACHE_HOME: home.path, STARLING_TESTS_OFFLINE: '1' }
  const { stdout } = await runOrFail(process.execPath, ['--input-type=module', '--eval', script], { env })
  return JSON.parse(stdout.replaceAll(`${home.path}/`, ''))
}

const pathsIn = (dir: string, names: readonly string[]) =>
  Object.fromEntries(names.map((name) => [name, `${dir}/${name}`]))

test('the newest complete Kubernetes is used, with its own kubectl', async () => {
  const release = await select({
    partial: ['v1.101.0', ['kubelet', 'kubectl']],
    old: ['v1.35.1', all],
    server: ['v1.100.0', [...servers, 'kubectl']],
    node: ['v1.100.0', nodes],
    [cache]: ['v1.34.3', all],
  })
  const paths = { ...pathsIn('server', [...servers, 'kubectl']), ...pathsIn('node', nodes) }
  assert.deepEqual(release, { version: 'v1.100.0', paths })
})

test('a downloaded Kubernetes is preferred to an older one on PATH', async () => {
  const release = await select({ old: ['v1.34.0', all], [cache]: ['v1.34.3', all] })
  assert.deepEqual(release, { version: 'v1.34.3', paths: pathsIn(cache, all) })
})

test('neither components of different versions nor an unsupported version form a cluster', async () => {
  const release = await select({ a: ['v1.36.0', servers], b: ['v1.35.0', nodes], c: ['v1.33.9', all] })
  assert.deepEqual(Object.keys(release), ['missing'])
})
