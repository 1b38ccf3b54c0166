// Compares the plan of a pull with the requests and the result of a real containerd.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdir, writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { readPullPlan } from '../../lib/base/archive/pull-plan.ts'
import { type Digest, isDigest } from '../../lib/base/core/digest.ts'
import { type Platform, parsePlatform } from '../../lib/base/core/platform.ts'
import { hostPlatform as machine } from '../../lib/base/system/host-platform.ts'
import { containerdAvailable, startContainerd, type TestContainerd } from '../support/containerd.ts'
import { openCri } from '../support/cri/client.ts'
import { bytesOf, embedded, type IndexedImage, indexOf } from '../support/index-shapes.ts'
import { buildImage, hostPlatform, type TestImage } from '../support/oci-image.ts'
import { tempFolder } from '../support/temp-folder.ts'

const native = hostPlatform()
const isAmd64 = native.architecture === 'amd64'
const foreign = { os: 'linux', architecture: 's390x' }
const wasm = { os: 'wasip1', architecture: 'wasm' }
const unknown = { os: 'unknown', architecture: 'unknown' }
const older = { os: 'linux', architecture: isAmd64 ? '386' : 'arm' }
const newer = { ...native, variant: isAmd64 ? 'v3' : 'v9' }

let built = 0
/** No two images share a blob, so containerd requests each one that it needs. */
const image = (platform = native) => buildImage({ seed: `${++built}`, layers: [{ sizeBytes: 10 }], platform })
const entry = async <Fields extends typeof native>(platform: Fields) =>
  [await image(platform), { platform }] as const
const declared = async (platform: object) => [await image(), { platform }] as const
const unnamed = async (platform = native) => [await image(platform)] as const
const index = async (...entries: Promise<IndexedImage>[]) => indexOf(...(await Promise.all(entries)))
const nested = async (inner: Promise<TestImage>, fields = {}) => [await inner, fields] as const
async function embedding(inner: Promise<TestImage>, other?: Promise<TestImage>) {
  const own = await inner
  return [own, { platform: native, ...(await embedded((await other) ?? own)) }] as const
}

const shapes: Readonly<Record<string, () => Promise<TestImage>>> = {
  'a manifest': () => image(),
  'a manifest of another architecture': () => image(foreign),
  'an index with attestations': () => index(entry(unknown), entry(foreign), entry(native)),
  'an index of another architecture': () => index(entry(foreign), entry(unknown)),
  'an index of attestations': () => index(entry(unknown)),
  'an empty index': () => index(),
  'a WebAssembly manifest': () => image(wasm),
  'a WebAssembly index': () => index(entry(wasm)),
  'WebAssembly before a native image': () => index(entry(wasm), entry(native)),
  'a newer variant before the usual one': () => index(entry(newer), entry(native)),
  'only a newer variant': () => index(entry(newer)),
  'the usual variant by its name': () => index(declared({ ...native, variant: isAmd64 ? 'v1' : 'v8.0' })),
  'an alias in capitals': () =>
    index(declared({ os: 'Linux', architecture: isAmd64 ? 'X86_64' : 'AArch64' })),
  'an older architecture before the native one': () => index(entry(older), entry(native)),
  'a platform without an operating system': () => index(declared({ architecture: native.architecture })),
  'an empty platform': () => index(declared({})),
  'a required feature before a plain image': () =>
    index(declared({ ...native, 'os.features': ['erofs'] }), entry(native)),
  // Beside a foreign entry, CRI downloads this image too, but then fails to measure the foreign one.
  'no platform': () => index(unnamed()),
  'no platform, and a configuration of another architecture': () => index(unnamed(foreign)),
  'no platform, and a WebAssembly configuration': () => index(unnamed(wasm)),
  'no platform twice, with the native image last': () => index(unnamed(foreign), unnamed()),
  'an unknown media type before an entry without a platform': () =>
    index(nested(image(), { mediaType: 'application/xml' }), unnamed()),
  'a platform that its configuration contradicts': () => index(nested(image(foreign), { platform: native })),
  'a nested index': () => index(nested(index(entry(foreign), entry(native)))),
  'a nested index with a platform': () => index(nested(index(unnamed()), { platform: native })),
  'a native image in the second nested index': () =>
    index(nested(index(entry(foreign))), nested(index(entry(native)))),
  'an embedded manifest': () => index(embedding(image())),
  'an embedded index that embeds its manifest': () => index(embedding(index(embedding(image())))),
  'embedded data with another digest': () => index(embedding(image(), image())),
  'embedded data with another size': () => index(embedding(image(), index())),
}

/** The transfer service downloads every entry of the exact platform or of none, and no other. The plan is that of a local pull. */
const localShapes: typeof shapes = {
  'two entries for the platform': () => index(entry(native), entry(native)),
  'no platform before the native one': () => index(unnamed(), entry(native)),
  'no platform before a native one without an operating system': () =>
    index(unnamed(), declared({ architecture: native.architecture })),
  'only an older architecture': () => index(entry(older)),
}

describe("containerd's selection from an index", { skip: containerdAvailable() }, () => {
  const undo = new AsyncDisposableStack()
  const daemons = new Map<string, TestContainerd>()
  const requested = new Set<string>()
  let served: TestImage

  before(async () => {
    const server = createServer(async ({ method, url = '' }, response) => {
      const reference = url.replace(/^.*\/|\?.*$/g, '')
      const blob = served.blobs.get(isDigest(reference) ? reference : served.root.digest)
      if (blob === undefined) return void response.writeHead(404).end()
      const { digest, size, mediaType } = blob.descriptor
      if (method === 'GET') requested.add(digest)
      const headers = { 'docker-content-digest': digest, 'content-length': size, 'content-type': mediaType }
      response.writeHead(200, headers).end(await bytesOf(blob))
    }).listen(0, '127.0.0.1')
    undo.defer(() => void server.close().closeAllConnections())
    await once(server, 'listening')
    const dir = undo.use(await tempFolder('index')).path
    const certsDir = join(dir, 'certs.d')
    await mkdir(join(certsDir, 'shapes.test'), { recursive: true })
    const hosts = `server = "http://127.0.0.1:${(server.address() as AddressInfo).port}"\n`
    await writeFile(join(certsDir, 'shapes.test', 'hosts.toml'), hosts)
    // Discarding layers makes CRI pull without the transfer service.
    for (const mode of ['local', 'default']) {
      const cri = { certsDir, discardsLayers: mode === 'local' }
      const containerd = await startContainerd({ dir: join(dir, mode), certsDir, cri })
      daemons.set(
        mode,
        undo.adopt(containerd, (one) => one.kill()),
      )
    }
  })
  after(() => undo.disposeAsync())

  async function planOf({ root, blobs }: TestImage, platform: Platform) {
    const read = new Set<Digest>()
    const plan = await readPullPlan({ digest: root.digest }, platform, async (digest) => {
      read.add(digest)
      return bytesOf(blobs.get(digest) ?? assert.fail(digest))
    })
    return { ...plan, needed: new Set([...read, ...plan.blobs.map(({ digest }) => digest)]) }
  }

  for (const mode of ['local', 'default'])
    for (const [title, build] of Object.entries({ ...shapes, ...(mode === 'local' && localShapes) }))
      it(`agrees on ${title}, in a ${mode} pull through CRI`, async () => {
        served = await build()
        requested.clear()
        const plan = await planOf(served, machine())
        using cri = openCri(daemons.get(mode)?.socket ?? '')
        const { id, error = '' } = await cri.pull(`shapes.test/app:${++built}`).then(
          (pulled) => ({ id: pulled, error: undefined }),
          (reason) => ({ id: undefined, error: String(reason) }),
        )
        assert.equal(plan.blobs[0]?.digest, id, `${plan.problem ?? 'the plan succeeds'}; ${error}`)
        if (id !== undefined) assert.deepEqual(plan.needed, requested)
      })

  const platformOf = (text: string) => {
    const [os = '', architecture = '', variant] = text.split('/')
    return { os, architecture, variant }
  }
  for (const [wanted, ...offered] of [
    ['linux/arm64', 'linux/arm/v7', 'linux/arm64/v8.2', 'linux/arm64/v8.0'],
    ['linux/arm64', 'linux/arm/v6', 'linux/arm', 'linux/arm64/v9'],
    ['linux/arm64/v8.3', 'linux/arm64', 'linux/arm64/v8.4', 'linux/arm64/v8.2'],
    ['linux/arm64/v9', 'linux/arm64/v8.6', 'linux/arm64', 'linux/arm64/v8.5'],
    ['linux/arm64/v9.1', 'linux/arm64/v8.6', 'linux/arm64/9.0'],
    ['linux/arm/v7', 'linux/arm/v5', 'linux/arm/v8', 'linux/armel'],
    ['linux/amd64/v3', 'linux/386', 'linux/amd64/v4', 'linux/amd64', 'linux/amd64/v2'],
    ['linux/amd64', 'linux/386/sse2', 'linux/i386/sse2'],
  ] as const)
    it(`agrees on ${offered.join(', ')} for ${wanted}`, async () => {
      const entries = await Promise.all(offered.map((text) => entry(platformOf(text))))
      served = await indexOf(...entries)
      const containerd = daemons.get('default') ?? assert.fail()
      const name = `shapes.test/app:${++built}`
      const hosts = ['--hosts-dir', join(containerd.root, '..', '..', 'certs.d')]
      await containerd.ctr('content', 'fetch', ...hosts, '--all-platforms', name)
      // The client unpacks the image that it would run on that platform. A single layer's snapshot has the layer's digest as its name.
      const selection = ['--snapshotter', 'native', '--platform', wanted]
      await containerd.ctr('images', 'pull', '--local', ...hosts, ...selection, name)
      const snapshots = await containerd.ctr('snapshots', '--snapshotter', 'native', 'ls')
      const unpacked = entries
        .flatMap(([{ layers }]) => layers)
        .filter((one) => snapshots.includes(one.digest))
      const { blobs } = await planOf(served, parsePlatform(wanted) as Platform)
      assert.deepEqual(
        [blobs[1]?.digest],
        unpacked.map(({ digest }) => digest),
      )
    })
})
