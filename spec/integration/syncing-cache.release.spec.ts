import assert from 'node:assert/strict'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { secondEntryHeader } from '../../lib/base/core/mirror-header.ts'
import { startContainerd, type TestContainerd } from '../support/containerd.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { installedSettings, managedHosts } from '../support/installed.ts'
import { buildImage } from '../support/oci-image.ts'
import { startSyncingCache } from '../support/syncing-cache.ts'
import { pullSecret } from '../support/upstream-registry.ts'
import { registry, skipLab, startLab, waitHolders } from './containerd-lab.ts'
import { hostsTomlHas } from './current-tags-lab.ts'
import { outlook } from './private-nodes.ts'

const waiting = { timeoutMs: 90_000 }

async function pull({ socket }: TestContainerd, repository: string) {
  using cri = openCri(socket)
  const startedMs = performance.now()
  const id = await cri.pull(`${registry}/${repository}:1`, pullSecret)
  return { id, ms: Math.round(performance.now() - startedMs) }
}

async function addCache(dir: string, url: string): Promise<void> {
  await mkdir(join(dir, 'certs.d', registry), { recursive: true })
  await writeFile(join(dir, 'certs.d', registry, 'hosts.toml'), `[host."${url}"]\nskip_verify = true\n`)
}

describe('a cache whose back-off grows with each request, while its registry is down', {
  skip: skipLab,
}, () => {
  for (const isHeld of [true, false])
    it(`syncs once for each pull of an image that ${isHeld ? 'a peer holds' : 'is new to the cluster'}`, async (t) => {
      await using lab = await startLab({
        nodes: 2,
        cri: true,
        configure: (config) => ({ ...config, ...installedSettings, ...managedHosts }),
      })
      const [holder, puller] = [lab.node(0), lab.node(1)]
      const dir = join(lab.cluster.dir, 'control')
      const env = { HTTPS_PROXY: lab.proxy.url }
      const control = await startContainerd({ dir, env, cri: { certsDir: join(dir, 'certs.d') } })
      await using _control = { [Symbol.asyncDispose]: () => control.kill() }
      const repositories = ['one', 'two', 'three']
      const images = new Map(
        await Array.fromAsync(
          [...repositories, 'other'],
          async (seed) => [seed, await buildImage({ seed, layers: [{ sizeBytes: 1_000 }] })] as const,
        ),
      )
      for (const [repository, image] of images) {
        if (!isHeld && repositories.includes(repository)) continue
        await lab.push(`${repository}:1`, image)
        await pull(holder.containerd, repository)
        await waitHolders(puller.starling, `${registry}/${repository}:1`, [holder.starling.name])
        await eventually(
          async () => (await outlook(puller, `${registry}/${repository}:1`)) === 'public',
          waiting,
        )
      }
      const [cert, key] = await Promise.all(
        ['tls.crt', 'tls.key'].map((name) => readFile(join(lab.cluster.dir, name))),
      )
      using cache = await startSyncingCache(images, { cert, key })
      using controlCache = await startSyncingCache(images, { cert, key })
      await addCache(dir, controlCache.url)
      for (const node of lab.nodes) {
        await addCache(node.starling.dir, cache.url)
        await eventually(() => hostsTomlHas(node, secondEntryHeader), waiting)
      }
      await lab.upstream[Symbol.asyncDispose]()

      const [own = [], expected = []] = await Promise.all(
        [puller.containerd, control].map((containerd) =>
          Array.fromAsync(repositories, (repository) => pull(containerd, repository)),
        ),
      )
      const lateMs = own.map(({ ms }, index) => ms - (expected[index]?.ms ?? 0))
      t.diagnostic(
        `late by ${lateMs} ms; control ${expected.map(({ ms }) => ms)} ms; syncs for ${cache.synced}`,
      )
      assert.deepEqual(
        own.map(({ id }) => id),
        expected.map(({ id }) => id),
      )
      for (const repository of repositories)
        await eventually(
          async () => (await outlook(puller, `${registry}/${repository}:1`)) === 'public',
          waiting,
        )
      const onceEach = (sender: string) => repositories.map((repository) => `${sender} ${repository}`)
      assert.deepEqual(controlCache.synced, onceEach('containerd'))
      assert.deepEqual(cache.synced, onceEach(isHeld ? 'starling' : 'containerd'))
      assert.ok(Math.max(...lateMs) < 10_000, `late by ${lateMs} ms`)
    })
})
