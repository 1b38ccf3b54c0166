import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { foundIn, type LookupAnswer, miss } from '../../../lib/base/core/lookup.ts'
import { PrivateManifests } from '../../../lib/mirror/tags/private-manifests.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'

function setUp({ registry = 'r.test', urls = ['https://r.test/v2'], isOpen = false, isHeld = true } = {}) {
  const clock = { nowMs: 0, monotonicMs: () => clock.nowMs, wallMs: () => 0 }
  const blob = { registry, repository: 'app', digest: fakeDigest('manifest') }
  /** The responses of the registry's hosts to Starling's own download. */
  const own = { statuses: [401] as (number | string)[], requests: [] as object[] }
  const manifests = new PrivateManifests({
    client: {
      allHostsOf: async () => urls.map((url) => ({ url })),
      async requestManifest(_, request) {
        own.requests.push(request)
        return own.statuses.map((status) => ({ status, host: { url: '' } }))
      },
    },
    isHeld: () => isHeld,
    isOpen: () => isOpen,
    clock,
  })
  /** Resolves the name, and returns whether containerd then downloads the manifest from the registry. */
  function pull(answer: LookupAnswer = miss(registry, 'private', '')) {
    manifests.resolved(blob, answer)
    return manifests.isLeftToRegistry(blob)
  }
  /** A pull up to its request for a manifest. Returns whether containerd downloads that from the registry. */
  function download(manifest = blob, entry: 'first' | null = 'first') {
    manifests.resolved(blob, miss(registry, 'private', ''))
    manifests.requested(manifest, entry ?? undefined)
    return manifests.isLeftToRegistry(manifest, entry ?? undefined)
  }
  return { clock, blob, manifests, pull, download, own }
}

it('every private pull that the registry has resolved downloads its manifests there', async () => {
  const { pull } = setUp()
  assert.deepEqual([await pull(), await pull()], [true, true])
})

it("the cluster serves the manifests of a name that it has resolved, also beside another pod's attempt", async () => {
  const { pull, blob, clock } = setUp()
  assert.deepEqual([await pull(), await pull(foundIn('holders', blob)), await pull()], [true, false, false])
  clock.nowMs = 30_000
  assert.equal(await pull(), true)
})

it('the cluster serves a manifest that belongs to no recent private pull of its repository', async () => {
  const { pull, manifests, blob, clock } = setUp()
  assert.equal(await pull(miss(blob.registry, 'unknown-tag', '')), false)
  await pull()
  for (const other of [{ registry: 'other.test' }, { repository: 'other' }])
    assert.equal(await manifests.isLeftToRegistry({ ...blob, ...other }), false)
  clock.nowMs = 600_001
  assert.equal(await manifests.isLeftToRegistry(blob), false)
})

for (const [title, options] of [
  ['a public image under a new tag', { isOpen: true }],
  ['Docker Hub behind a cache', { registry: 'docker.io' }],
  ['a registry whose endpoint is Docker Hub', { urls: ['https://registry-1.docker.io/v2'] }],
  ['a registry without an endpoint', { urls: [] }],
] satisfies [string, Parameters<typeof setUp>[0]][])
  it(`the cluster serves the manifests of ${title}`, async () => {
    assert.equal(await setUp(options).pull(), false)
  })

describe('after containerd has failed to download a manifest', () => {
  for (const [statuses, expected] of [
    [[429], 'failed'],
    [[500], 'failed'],
    [[403, 503], 'failed'],
    [[401], 'unexplained'],
    [[412], 'unexplained'],
    [[429, 401], 'unexplained'],
    [['ECONNREFUSED'], 'unexplained'],
    [[], 'unexplained'],
  ] as const)
    it(`it counts as ${expected} if Starling's own download gets ${statuses}`, async () => {
      const { blob, manifests, download, own } = setUp()
      own.statuses = [...statuses]
      await download()
      assert.equal(await manifests.afterDownload(blob), expected)
      const { repository, digest: reference } = blob
      assert.deepEqual(own.requests, [{ repository, reference, method: 'GET', ignoresPause: true }])
      assert.equal(await download(), true, 'the next manifest may be blocked')
    })

  it('Starling sends no request unless it has withheld a manifest that the cluster holds', async () => {
    const { blob, manifests, download, own } = setUp({ isHeld: false })
    own.statuses = [429]
    assert.equal(await manifests.afterDownload(blob), undefined)
    await download()
    assert.equal(await manifests.afterDownload(blob), 'unexplained')
    assert.deepEqual(own.requests, [])
  })

  it("the cluster serves it after a timeout, and the pull's other manifests too", async () => {
    const { blob, manifests, download, clock } = setUp()
    await download()
    clock.nowMs = 20_000
    assert.equal(await download(), true, "another pod's pull")
    clock.nowMs = 30_000
    assert.equal(await manifests.afterDownload(blob), 'failed')
    assert.equal(await download({ ...blob, digest: fakeDigest('platform') }), false)
    clock.nowMs = 60_000
    assert.equal(await download(), true)
  })
})

describe("the kubelet's retry", () => {
  type Parts = ReturnType<typeof setUp>
  const stored = (digest: Parts['blob']['digest']) =>
    ({ type: 'blob-put', blob: { digest, sizeBytes: 1, sources: [], children: [] } }) as const

  for (const [title, isLeft, between] of [
    ['never ended', false, ({ manifests }) => manifests.storeChanged(stored(fakeDigest('other')))],
    ['was blocked', true, ({ manifests, blob }) => manifests.afterDownload(blob)],
    ['was stored', true, ({ manifests, blob }) => manifests.storeChanged(stored(blob.digest))],
    [
      'was followed by a layer',
      true,
      ({ manifests, blob }) => manifests.requested({ ...blob, digest: fakeDigest('layer') }, 'first'),
    ],
    ['belongs to a much earlier pull', true, ({ clock }) => Object.assign(clock, { nowMs: 600_000 })],
  ] satisfies [string, boolean, (parts: Parts) => unknown][])
    it(`gets the manifest from the ${isLeft ? 'registry' : 'cluster'} if the last download ${title}`, async () => {
      const parts = setUp()
      await parts.download()
      await between(parts)
      parts.clock.nowMs += 310_000
      assert.equal(await parts.download(), isLeft)
    })

  it('tries the registry again some time after a timeout', async () => {
    const { download, clock } = setUp()
    await download()
    clock.nowMs = 30_000
    assert.equal(await download(), false)
    clock.nowMs = 100_000
    assert.equal(await download(), true)
  })

  it('gets the manifest from the registry if no second entry would have shown a block', async () => {
    const { download, blob, clock } = setUp()
    await download(blob, null)
    clock.nowMs = 310_000
    assert.equal(await download(blob, null), true)
  })
})
