import assert from 'node:assert/strict'
import { it } from 'node:test'
import { foundIn, type LookupAnswer, miss } from '../../../lib/base/core/lookup.ts'
import { PrivateManifests } from '../../../lib/mirror/tags/private-manifests.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'

function setUp({ registry = 'r.test', urls = ['https://r.test/v2'], isOpen = false } = {}) {
  const clock = { nowMs: 0, monotonicMs: () => clock.nowMs, wallMs: () => 0 }
  const blob = { registry, repository: 'app', digest: fakeDigest('manifest') }
  const manifests = new PrivateManifests({
    hostsOf: async () => urls.map((url) => ({ url })),
    isOpen: () => isOpen,
    clock,
  })
  /** Resolves the name, and returns whether containerd then downloads the manifest from the registry. */
  function pull(answer: LookupAnswer = miss(registry, 'private', '')) {
    manifests.resolved(blob, answer)
    return manifests.isLeftToRegistry(blob)
  }
  return { clock, blob, manifests, pull }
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
