import assert from 'node:assert/strict'
import { it } from 'node:test'
import { parseConfig } from '../../../lib/base/config/config-file.ts'
import type { StoreBlob, StoreChange } from '../../../lib/base/core/content-store.ts'
import { type KeptCopy, keptNamespace } from '../../../lib/base/core/kept-image.ts'
import { keptStoreImage, StoreView } from '../../../lib/base/core/store-view.ts'
import { Evidence } from '../../../lib/mirror/access/evidence.ts'
import { Grants } from '../../../lib/mirror/access/grants.ts'
import { byDigest } from '../../../lib/mirror/access/verdict.ts'
import { PullRecords } from '../../../lib/mirror/tags/pull-records.ts'
import { TagNotes } from '../../../lib/mirror/tags/tag-notes.ts'
import { TagPulls } from '../../../lib/mirror/tags/tag-pulls.ts'
import { quiet } from '../../cluster/catalog/replica/catalog-node.ts'
import { fakeCatalog, fakeDigest } from '../../support/fake-cluster.ts'
import { fc } from '../../support/fast-check.ts'
import { tempFolder } from '../../support/temp-folder.ts'

const registry = 'a.io'
const clock = { monotonicMs: () => 0, wallMs: () => 1e12 }
const blobOf = (seed: string, children: string[], source?: string): StoreBlob => ({
  digest: fakeDigest(seed),
  sizeBytes: 1,
  children: children.map((child) => fakeDigest(child)),
  sources: source ? [registry] : [],
  repositories: source ? [`${registry}/${source}`] : [],
})
/** A name outside the source repository is `renamed`, and one without a source is `built`. */
const blobs = [
  blobOf('platform', ['layer'], 'one'),
  blobOf('index', ['platform'], 'one'),
  blobOf('other', ['layer'], 'two'),
  blobOf('build', ['layer']),
]
const steps = fc.array(
  fc.record({
    action: fc.constantFrom('name', 'import', 'keep', 'delete', 'release', 'serve', 'refuse'),
    repository: fc.constantFrom('one', 'two'),
    tag: fc.constantFrom('a', 'b'),
    digest: fc.constantFrom(...blobs.map(({ digest }) => digest)),
  }),
  { minLength: 10, maxLength: 25 },
)

function startNode(dataDir: string) {
  const groups = new Map<string, readonly object[]>()
  const replace = (all: readonly object[], group: string) => void groups.set(group, all)
  const catalog = {
    ...fakeCatalog({ registries: [registry] }),
    setGrants: replace,
    setMarks: replace,
    setTagNotes: replace,
  }
  const settings = parseConfig('private: credentials', '/x/config.yaml', { hostname: 'h' }).access
  const evidence = new Evidence(dataDir, quiet)
  const grants = new Grants({ catalog, evidence, clock, settings: () => settings })
  const notes = new TagNotes({
    catalog,
    clock,
    pulls: new TagPulls(new PullRecords(), clock),
    isEnabled: () => true,
    applies: () => true,
    onPulled() {},
    file: {
      load: async () => undefined,
      save: async (state) => replace(state().notes, 'file'),
      settled: async () => {},
    },
  })
  const view = new StoreView()
  function apply(change: StoreChange): void {
    view.apply(change)
    grants.storeChanged(change)
    notes.storeChanged(change)
  }
  return {
    grants,
    evidence,
    apply,
    rescan: () => apply({ type: 'snapshot', images: [...view.images.values()], blobs }),
    announced: () => [...groups.values()].flatMap((all) => all.map((one) => JSON.stringify(one))).sort(),
    removeAll() {
      for (const image of view.images.values()) apply({ type: 'image-deleted', ...image })
    },
  }
}

it('after any changes of names and verdicts, a complete pass changes no grant or tag note', async () => {
  await using dir = await tempFolder('incremental')
  await fc.assert(
    fc.property(steps, async (all) => {
      const node = startNode(dir.path)
      node.rescan()
      node.grants.withheld(registry)
      const empty = node.announced()
      for (const { action, repository, tag, digest } of all) {
        const name = `${registry}/${repository}:${tag}`
        const namespace = action === 'keep' || action === 'release' ? keptNamespace : 'k8s.io'
        const copy = { registry, repository, digest, tags: [{ tag, atMs: 2e12 }] } as unknown as KeptCopy
        const own = {
          namespace,
          name,
          target: digest,
          ...(action === 'import' && { imported: true as const }),
        }
        const verdict = { isPublic: action === 'serve', isVerified: true, atMs: 1e12, source: 'host' }
        if (action === 'delete' || action === 'release')
          node.apply({ type: 'image-deleted', namespace, name })
        else if (action === 'serve' || action === 'refuse')
          node.grants.record(byDigest(copy, digest), verdict)
        else
          node.apply({
            type: 'image-put',
            blobs,
            image: action === 'keep' ? keptStoreImage(namespace, name, copy) : own,
          })
        const announced = node.announced()
        node.rescan()
        assert.deepEqual(announced, node.announced())
      }
      node.removeAll()
      assert.deepEqual(node.announced(), empty)
      await node.evidence.settled()
    }),
    { numRuns: 60 },
  )
})
