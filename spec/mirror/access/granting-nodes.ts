import type { TestContext } from 'node:test'
import type { StoreBlob, StoreImage } from '../../../lib/base/core/content-store.ts'
import type { Digest } from '../../../lib/base/core/digest.ts'
import { Evidence } from '../../../lib/mirror/access/evidence.ts'
import { Grants } from '../../../lib/mirror/access/grants.ts'
import type { HeldImage } from '../../../lib/mirror/access/verdict.ts'
import { type GivenAccess, resolvedAccess } from '../../support/access-settings.ts'
import {
  type Announcements,
  announcementsOf,
  fakeAnnouncing,
  fakeDigest,
  recordingLog,
} from '../../support/fake-cluster.ts'
import { tempFolder } from '../../support/temp-folder.ts'

export const image: HeldImage = {
  registry: 'a.io',
  repository: 'team/app',
  reference: '1',
  digest: fakeDigest('1'),
}
export const manifestOf = (name: HeldImage): HeldImage => ({ ...name, reference: name.digest })
export const served = { isPublic: true, isVerified: true, atMs: 0, source: 'host' } as const
export const refused = { ...served, isPublic: false } as const

const storedName = ({ registry, repository, reference, digest }: HeldImage) =>
  `${registry}/${repository}${reference === digest ? '@' : ':'}${reference}`

/** The labels of a blob that was pulled from these `host/repository` names, or from none. */
export const blobOf = (digest: Digest, ...repositories: string[]): StoreBlob => ({
  digest,
  sizeBytes: 1,
  children: [],
  sources: repositories.map((name) => name.replace(/\/.*/, '')),
  repositories,
})

/** Nodes with real grants and evidence, which see each other's announcements. No registry exists, so a test records its responses. */
export async function startGranting(t: TestContext, given: GivenAccess = {}) {
  const cleanup = new AsyncDisposableStack()
  t.after(() => cleanup.disposeAsync())
  const state = { nowMs: 0, given, live: new Set<Announcements>() }
  const clock = { monotonicMs: () => state.nowMs, wallMs: () => state.nowMs }
  const settings = () => resolvedAccess({ private: 'credentials', public: { imports: true }, ...state.given })

  async function start() {
    const dir = cleanup.use(await tempFolder('granting')).path
    const announced = announcementsOf(dir)
    state.live.add(announced)
    const catalog = {
      ...fakeAnnouncing(announced, () => [...state.live]),
      registries: () => ['a.io', 'b.io'],
      localAncestors: (): Digest[] => [],
    }
    const evidence = new Evidence(dir, recordingLog())
    cleanup.defer(() => evidence.settled())
    const grants = new Grants({ catalog, evidence, settings, clock })
    grants.storeChanged({ type: 'snapshot', images: [], blobs: [] })
    function put(name: HeldImage, blobs: readonly StoreBlob[], marks: Partial<StoreImage> = {}) {
      const stored = { namespace: 'k8s.io', name: storedName(name), target: name.digest, ...marks }
      return grants.storeChanged({ type: 'image-put', image: stored, blobs })
    }
    return {
      dir,
      catalog,
      announced,
      evidence,
      grants,
      settings,
      clock,
      put,
      pull: (name = image) =>
        put(name, [blobOf(name.digest, `${name.registry.replace(/:.*/, '')}/${name.repository}`)]),
      import: (name = image, marks: Partial<StoreImage> = {}) =>
        put(name, [blobOf(name.digest)], { imported: true, ...marks }),
      remove: (name = image) =>
        grants.storeChanged({ type: 'image-deleted', namespace: 'k8s.io', name: storedName(name) }),
      leave: () => state.live.delete(announced),
      /** The kinds of grant that the node itself has. */
      own(name = image) {
        const { importProof, wasServed } = grants.own(name)
        return [importProof ?? [], wasServed ? 'served' : []].flat()
      },
    }
  }
  return { state, start, node: await start(), peer: await start() }
}

export type Granting = Awaited<ReturnType<typeof startGranting>>
