import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { StoreChange, StoreImage } from '../../../lib/base/core/content-store.ts'
import { keptName } from '../../../lib/base/core/kept-image.ts'
import { LocalImages } from '../../../lib/images/keep/plan/local-images.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'
import { fc } from '../../support/fast-check.ts'
import { keptCopy } from '../../support/fixtures.ts'

const copy = keptCopy()
const { digest } = copy
const layer = fakeDigest('layer')
const manifest = { digest, sizeBytes: 1, sources: [], children: [layer] }
const ended = { isImportEnded: true } as const

function put(local: LocalImages, suffix: string, more: Partial<StoreImage> = {}): void {
  const image = {
    namespace: 'k8s.io',
    name: `r.test/team/app${suffix}`,
    target: digest,
    pulled: true,
    ...more,
  } as const
  local.apply({ type: 'image-put', image, blobs: [manifest] })
}
const useBy = (id: string) => ({
  namespace: 'k8s.io',
  image: digest,
  sinceMs: 1,
  lastUsedMs: 1,
  user: { id, repositories: ['r.test/team/app'] },
})

it('the remains of an import stay an import, even beside a pull by digest', () => {
  const local = new LocalImages()
  put(local, ':imported', ended)
  put(local, `@${digest}`)
  assert.equal(local.builds('all', 1).next().value?.isImport, true)
})

it("a pulled tag outlasts an import of its build, without the import's tag and former users", () => {
  const local = new LocalImages()
  put(local, ':pulled')
  local.used({ current: [useBy('running')], started: [useBy('former')], collected: undefined })
  put(local, ':imported', ended)
  put(local, `@${digest}`, ended)
  const [build] = local.builds('used', 1)
  assert.deepEqual(
    [build?.isImport, build?.tags.map(({ tag }) => tag), build?.users?.map(({ id }) => id)],
    [false, ['pulled'], ['running']],
  )
})

it('reports the first use of a build once, without a listing', (t) => {
  const local = new LocalImages()
  const onFirstUse = t.mock.fn()
  local.onFirstUse = onFirstUse
  put(local, ':1')
  for (const id of ['a', 'b']) local.used({ current: [], started: [useBy(id)], collected: undefined })
  assert.deepEqual(
    onFirstUse.mock.calls.map((call) => call.arguments[0].digest),
    [digest],
  )
})

it('knows the copies that need a blob after any series of changes', async () => {
  const image = { namespace: 'starling-keep', name: keptName(copy), target: digest, kept: copy }
  const change = fc.constantFrom<StoreChange[]>(
    { type: 'image-put', image, blobs: [] },
    {
      type: 'image-put',
      image: { namespace: 'k8s.io', name: 'r.test/a:1', target: digest },
      blobs: [manifest],
    },
    { type: 'image-deleted', ...image },
    { type: 'blob-put', blob: manifest },
    { type: 'blob-deleted', digest },
    { type: 'snapshot', images: [], blobs: [] },
  )
  await fc.assert(
    fc.property(fc.array(change), (changes) => {
      const local = new LocalImages()
      for (const one of changes) {
        local.apply(one)
        assert.deepEqual(
          local.copiesWith(layer),
          local.copies().filter((kept) => local.partsOf(kept).includes(layer)),
        )
      }
    }),
  )
})

it("a pod's use of a build gives it no record in another repository or registry with the same build", () => {
  const local = new LocalImages()
  for (const name of ['r.test/team/app', 'r.test/bank/app', 'other.test/team/app'])
    put(local, '', { name: `${name}:1` })
  local.used({ current: [useBy('shop')], started: [], collected: undefined })
  const builds = [...local.builds('all', 1)]
  assert.deepEqual(
    [
      builds.length,
      builds.flatMap(({ registry, repository, users }) => (users ? `${registry}/${repository}` : [])),
    ],
    [3, ['r.test/team/app']],
  )
})
