import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { parseConfig } from '../../lib/config/config-file.ts'
import { readConfig } from '../../lib/config/config-files.ts'
import type { Digest } from '../../lib/core/digest.ts'
import { imageSize, keptImages } from '../../lib/node/keep.ts'
import { startNode } from '../../lib/node/node.ts'
import { eventually } from '../support/eventually.ts'
import { fakeCatalog, fakeDigest, fakeMember, recordingLog } from '../support/fake-cluster.ts'
import { writeOciLayout } from '../support/oci-files.ts'
import { buildImage, buildIndex } from '../support/oci-image.ts'
import { tempFolder } from '../support/temp-folder.ts'

it('keep selects images that match its patterns, except private, excluded or disputed ones', () => {
  const config = parseConfig(
    `keep:
  - {images: r.test/app/web, copies: 5}
  - {images: R.test/app/*, copies: 3}
  - {images: docker.io/library/redis, copies: 2}
private: r.test/app/secret
excludeReferences: [':dev$']
`,
    '/x/c.yaml',
    { hostname: 'h', role: 'server' },
  )
  const digest = fakeDigest('image')
  const agreed = { state: 'agreed' as const, digest, holders: 1 }
  const names = ['r.test/app/api:1', 'r.test/app/web:1', 'r.test/application:1', 'docker.io/library/redis:7']
  const others = ['r.test/app/secret:1', 'r.test/app/api:dev', 'docker.io/library/redis-ui:1']
  const holder = fakeMember('holder')
  const catalog = fakeCatalog({
    registries: ['docker.io', 'r.test'],
    tags: {
      ...Object.fromEntries([...names, ...others].map((name) => [name, agreed])),
      'r.test/app/api:moved': { state: 'disputed', sides: [] },
    },
    holders: { [`r.test ${digest}`]: [holder] },
  })
  const settings = { config }
  const kept = keptImages(config.keep?.rules ?? [], settings as never, { catalog })
  assert.deepEqual(
    kept.map(({ name, copies, holders }) => [name, copies, [...holders]]),
    [
      ['r.test/app/web:1', 5, [holder.record.peerId]],
      ['r.test/app/api:1', 3, [holder.record.peerId]],
      ['docker.io/library/redis:7', 2, []],
    ],
  )
})

it('the size of an image counts one platform, even if none matches this machine', async () => {
  const platform = { os: 'linux', architecture: process.arch === 'arm64' ? 'amd64' : 'arm64' }
  const image = await buildImage({ seed: 'size', layers: [{ sizeBytes: 5000 }], platform })
  const index = await buildIndex([{ image, platform }])
  const manifests = {
    async read({ digest }: { digest: Digest }) {
      const blob = index.blobs.get(digest)
      return blob && Buffer.concat(await Array.fromAsync(blob.bytes()))
    },
  }
  const sizes = [...index.blobs.values()].map(({ descriptor }) => descriptor.size)
  const size = await imageSize('r.test/app:1', index.root.digest, { manifests })
  assert.equal(
    size,
    sizes.reduce((sum, one) => sum + one, 0),
  )
  assert.equal(await imageSize('r.test/app:1', fakeDigest('gone'), { manifests }), undefined)
})

it('a server tracks image copies exactly while its configuration has keep', async () => {
  await using folder = await tempFolder('keep')
  const file = join(folder.path, 'config.yaml')
  const text = `node: {name: server-1}
dataDir: data
registries: registries.yaml
registry: {listen: '127.0.13.2:23150'}
p2p: {listen: '127.0.13.2:23151'}
supervisor: {listen: '127.0.13.2:23152'}
embedded-registry: true
store: {type: oci-layout, path: store}
ops: {socket: ops.sock}
`
  await writeFile(file, text)
  await writeFile(join(folder.path, 'registries.yaml'), 'mirrors: {r.test: }\n')
  const image = await buildImage({ seed: 'kept', layers: [{ sizeBytes: 100 }] })
  await writeOciLayout(join(folder.path, 'store'), [{ name: 'r.test/app:1', image }])
  const node = await startNode(await readConfig(file, 'server'), recordingLog(), {
    configFile: file,
    role: 'server',
  })
  try {
    await node.whenReady({ signal: AbortSignal.timeout(20_000) })
    assert.equal(node.view.status().keep, undefined)
    await writeFile(file, `${text}keep: [{images: r.test/app, copies: 2}]\n`)
    await node.reload()
    await eventually(() => node.view.status().keep?.short === 1, { what: 'the image has too few copies' })
    assert.equal(node.view.status().keep?.by, 'server-1')
    await writeFile(file, text)
    await node.reload()
    assert.equal(node.view.status().keep, undefined)
  } finally {
    await node.stop()
  }
})
