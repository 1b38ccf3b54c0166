import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { type KeptCopy, keptName } from '../../../lib/base/core/kept-image.ts'
import { keptStoreImage, layoutNamespace as namespace } from '../../../lib/base/core/store-view.ts'
import { reportersOf } from '../../../lib/images/keep/plan/cluster.ts'
import { planImage } from '../../../lib/images/keep/plan/image-plan.ts'
import { LocalImages } from '../../../lib/images/keep/plan/local-images.ts'
import { firstMemory } from '../../../lib/images/keep/plan/memory.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'
import { dayMs, SimulatedCluster } from './histories/simulated-cluster.ts'

describe('in an image layout, which has neither namespaces nor times', () => {
  const [name, digest, other] = ['r.test/app:1', fakeDigest('kept'), fakeDigest('other')]
  const image = { registry: 'r.test', repository: 'app', digest, path: [], tags: [{ tag: '1', atMs: 1 }] }
  const copy: KeptCopy = {
    ...image,
    sinceMs: 0,
    lastUsedMs: 0,
    isImport: true,
    reason: 'rule',
    untilMs: 365 * dayMs,
  }

  it("a copy leaves the layout's own name alone, and takes the tag once that is gone", () => {
    const simulated = new SimulatedCluster('keep: [{images: r.test, copies: 1}]')
    const local = new LocalImages()
    const images = [keptStoreImage(namespace, keptName(copy), copy), { namespace, name, target: digest }]
    local.apply({ type: 'snapshot', images, blobs: [] })
    function changeWith(builds: (typeof digest)[]) {
      const cluster = { ...simulated.viewOf(simulated.add()), builds: () => builds }
      const facts = { image: copy, wanted: undefined, held: { copy, ...local.tagsOf(copy), isIntact: true } }
      const now = { nowMs: 0, wallMs: 0 }
      const node = {
        policy: simulated.policy,
        cluster,
        reporters: reportersOf(cluster),
        registryOf: () => 'up' as const,
        isUseKnown: true,
        ...now,
      }
      return planImage(facts, node, firstMemory(copy, now, now)).change
    }
    assert.deepEqual([changeWith([digest]), changeWith([digest, other])], [undefined, undefined])
    local.apply({ type: 'image-deleted', namespace, name })
    assert.deepEqual(changeWith([]), { copy, tags: ['1'] })
  })

  it('a tag is as old as its first sighting', () => {
    const local = new LocalImages()
    const times = [digest, digest, other].flatMap((target, index) => {
      local.apply({ type: 'snapshot', images: [{ namespace, name, target }], blobs: [] })
      return [...local.builds('all', index + 1)].map(({ tags }) => tags[0]?.atMs)
    })
    assert.deepEqual(times, [1, 1, 3])
  })
})
