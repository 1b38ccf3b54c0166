// The periodic requests of the complete access service, in virtual time, at registries that allow one request a second.

import assert from 'node:assert/strict'
import { it, type TestContext } from 'node:test'
import { hostId } from '../../../lib/adapters/upstream/host-response.ts'
import type { ImageProbe, ImageProbeOptions } from '../../../lib/adapters/upstream/registry-client.ts'
import { mediaTypes } from '../../../lib/base/core/media-types.ts'
import { dayMs } from '../../../lib/mirror/access/rules/latest-response.ts'
import { createImageAccess, type ImageAccessOptions } from '../../../lib/mirror/access/service.ts'
import { byDigest, type HeldImage, type ManifestName } from '../../../lib/mirror/access/verdict.ts'
import { elapse } from '../../support/elapse.ts'
import {
  fakeCatalog,
  fakeDigest,
  fakeMember,
  fakeMembership,
  recordingLog,
} from '../../support/fake-cluster.ts'
import { hostPlatform } from '../../support/oci-image.ts'
import { blobOf, startGranting } from './granting-nodes.ts'
import { startVirtualTime } from './histories/virtual-time.ts'

const host = { url: 'https://registry.test/v2' }
const tickMs = 100
const platform = {
  mediaType: mediaTypes.ociManifest,
  digest: fakeDigest('platform'),
  size: 1,
  platform: hostPlatform(),
}
const index = Buffer.from(
  JSON.stringify({ schemaVersion: 2, mediaType: mediaTypes.ociIndex, manifests: [platform] }),
)
const imagesAt = (registry: string, count: number, prefix = 'app') =>
  Array.from({ length: count }, (_, at) =>
    byDigest({ registry, repository: `${prefix}${at}` }, fakeDigest(`${registry} ${prefix}${at}`)),
  )

/** One node, which holds the images and has found them public. All of them are in use. */
async function setUp(t: TestContext, images: readonly HeldImage[]) {
  const { node } = await startGranting(t)
  const time = startVirtualTime()
  t.after(() => time[Symbol.dispose]())
  const script = {
    latencyMs: (_name: ManifestName): number => 200,
    isRefused: (_name: ManifestName): boolean => false,
  }
  const seen = { limited: 0, downloads: [] as string[] }
  const admittedMs = new Map<string, number>()
  async function probeImage(name: ManifestName, { downloads }: ImageProbeOptions): Promise<ImageProbe> {
    const isLimited = Date.now() - (admittedMs.get(name.registry) ?? -Infinity) < 1_000
    if (isLimited) seen.limited += 1
    else admittedMs.set(name.registry, Date.now())
    await elapse(script.latencyMs(name), "the registry's latency")
    if (isLimited) return { result: 'unknown', cause: 'rate-limit' }
    if (script.isRefused(name)) return { result: 'refused', denial: 'refused', source: hostId(host) }
    if (!downloads) return { result: 'given', served: [name.reference], source: hostId(host) }
    if (name.reference === platform.digest) seen.downloads.push(name.registry)
    return { result: 'given', body: name.reference === platform.digest ? undefined : index }
  }
  const service = createImageAccess({
    ...node,
    clock: time.clock,
    log: recordingLog(),
    isDeclared: () => false,
    config: { dataDir: node.dir },
    membership: fakeMembership([{ ...fakeMember('a'), self: true }]),
    client: { allHostsOf: async () => [host], hasResponded: () => true, probeImage },
    catalog: {
      ...fakeCatalog({ registries: ['a.io', 'b.io'] }),
      ...node.catalog,
      hasLocal: () => true,
      localRepositories: () => images.map(({ repository }) => repository),
      findHolders: () => ({ holders: 0, peers: [] }),
    },
  } as object as ImageAccessOptions)
  async function pass(seconds: number, eachSecond = () => {}): Promise<void> {
    for (let ms = 0; ms < seconds * 1_000; ms += tickMs) {
      if (ms % 1_000 === 0) {
        eachSecond()
        void service.classify()
      }
      await time.idle()
      time.tick(tickMs)
    }
  }
  const stored = ({ registry, repository, digest }: HeldImage) => ({
    namespace: 'k8s.io',
    name: `${registry}/${repository}@${digest}`,
    target: digest,
  })
  const blob = ({ registry, repository, digest }: HeldImage) => blobOf(digest, `${registry}/${repository}`)
  service.storeChanged({ type: 'snapshot', images: images.map(stored), blobs: images.map(blob) })
  const reasonOf = (image: HeldImage) => service.images.accessOf(image).reason
  await pass(2 * images.length)
  assert.deepEqual([new Set(images.map(reasonOf)), seen.limited], [new Set(['public']), 0])
  return {
    service,
    script,
    seen,
    pass,
    reasonOf,
    passDay: (lessMs = 0) => time.tick(dayMs - lessMs),
    add: (image: HeldImage) =>
      service.storeChanged({ type: 'image-put', image: stored(image), blobs: [blob(image)] }),
    [Symbol.asyncDispose]: () => service.stop(),
  }
}

it('sixteen daily checks and their downloads meet no limit, also beside pulls and new images', async (t) => {
  const [images, added] = [imagesAt('a.io', 16), imagesAt('a.io', 4, 'new')]
  const all = [...images]
  await using node = await setUp(t, all)
  node.passDay()
  all.push(...added)
  for (const image of added) node.add(image)
  const pulled = byDigest({ registry: 'a.io', repository: 'other' }, fakeDigest('other'))
  await node.pass(
    80,
    () => void node.service.checks.tagChecked(pulled, { state: 'served', digest: pulled.digest }),
  )
  assert.deepEqual([node.seen.limited, node.seen.downloads.length], [0, images.length])
  assert.deepEqual(new Set(all.map(node.reasonOf)), new Set(['public']))
})

it('a slow registry delays the daily checks of no other', async (t) => {
  await using node = await setUp(t, [...imagesAt('a.io', 4), ...imagesAt('b.io', 4)])
  node.script.latencyMs = ({ registry }) => (registry === 'a.io' ? 30_000 : 200)
  node.passDay()
  await node.pass(20)
  assert.deepEqual(node.seen.downloads, Array(4).fill('b.io'))
})

for (const latencyMs of [200, 90_000])
  it(`withdrawn images reopen within a minute, beside daily checks that take ${latencyMs} ms`, async (t) => {
    const closed = imagesAt('a.io', 3, 'closed')
    await using node = await setUp(t, [...closed, ...imagesAt('a.io', 30)])
    const isClosed = ({ repository }: ManifestName) => repository.startsWith('closed')
    // The first daily checks become due after the refusals.
    node.passDay(75_000)
    node.script.isRefused = isClosed
    for (const image of closed) {
      void node.service.checks.tagChecked(image, { state: 'refused', hasCredentials: false, isDenied: true })
      await node.pass(2)
    }
    assert.deepEqual(new Set(closed.map(node.reasonOf)), new Set(['private']))
    node.script.latencyMs = (name) => (isClosed(name) ? 200 : latencyMs)
    await node.pass(30)
    node.script.isRefused = () => false
    await node.pass(60)
    assert.deepEqual(new Set(closed.map(node.reasonOf)), new Set(['public']))
  })
