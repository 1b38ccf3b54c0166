import type { CatalogService, TagName, TagNote } from '../../../lib/base/core/cluster.ts'
import type { StoreChange } from '../../../lib/base/core/content-store.ts'
import type { Digest } from '../../../lib/base/core/digest.ts'
import type { MirrorEntry } from '../../../lib/base/core/lookup.ts'
import type { TagCheck } from '../../../lib/base/core/tag-check.ts'
import { TagFacts, type TagFactsOptions } from '../../../lib/mirror/admission/tag-facts.ts'
import { ClusterBuilds } from '../../../lib/mirror/tags/cluster-builds.ts'
import { MachineTags } from '../../../lib/mirror/tags/machine-tags.ts'
import type { SavedNotes } from '../../../lib/mirror/tags/notes-file.ts'
import { PullRecords } from '../../../lib/mirror/tags/pull-records.ts'
import { TagNotes } from '../../../lib/mirror/tags/tag-notes.ts'
import { TagPulls } from '../../../lib/mirror/tags/tag-pulls.ts'
import { fakeCatalog, fakeDigest, fakeMembership, recordingMetrics } from '../../support/fake-cluster.ts'

export const name: TagName = { registry: 'registry.test', repository: 'web', tag: 'main' }
const stored = { namespace: 'k8s.io', name: 'registry.test/web:main' }
export const [a, b] = [fakeDigest('a'), fakeDigest('b')]
export const serves = (digest: Digest): TagCheck => ({ state: 'served', digest })
export const down: TagCheck = { state: 'down', problem: 'no response' }

/** `imported` is by Starling, `ctr` by another tool, and `k3s` that import once K3s has labelled it. */
type Origin = 'pulled' | 'imported' | 'ctr' | 'k3s' | 'built' | 'ended'

function contentOf(target: Digest, origin: Origin) {
  const labels =
    origin === 'built' ? { sources: [] } : { sources: [name.registry], repositories: ['registry.test/web'] }
  return {
    image: {
      ...stored,
      target,
      ...(['imported', 'ctr', 'k3s'].includes(origin) && { imported: true as const }),
      ...(origin === 'imported' && { importer: 'starling' as const }),
      ...(origin === 'k3s' && { importer: origin }),
      ...(origin === 'ended' && { isImportEnded: true as const }),
    },
    blobs: [{ digest: target, sizeBytes: 1, children: [], ...labels }],
  }
}

/** Nodes that share one view of the tag and of each other's notes. */
export function createCluster(options: Partial<TagFactsOptions> = {}) {
  const builds = new Map<number, Digest>()
  const announced = new Map<number, readonly TagNote[]>()
  const saved = new Map<number, SavedNotes>()
  const created = new Map<Digest, string>()
  const architectures = new Map<Digest, string>()
  const state = { registry: down as TagCheck, checks: 0, reads: 0, wallMs: 1e12 }

  async function start(
    index: number,
    found?: { digest: Digest; origin: Origin; updatedMs?: number; hasPin?: boolean },
    skewMs = 0,
  ) {
    const groups = new Map<string, readonly TagNote[]>()
    const catalog: CatalogService = {
      ...fakeCatalog({ registries: [name.registry] }),
      hasLocal: () => true,
      findTag() {
        const sides = [...Map.groupBy(builds.values(), (digest) => digest)].map(([digest, all]) => ({
          digest,
          holders: all.length,
        }))
        if (sides[0] === undefined) return { state: 'unknown' }
        return sides.length === 1 ? { state: 'agreed', ...sides[0] } : { state: 'disputed', sides }
      },
      setTagNotes: (notes, group) => void announced.set(index, [...groups.set(group, notes).values()].flat()),
      peerTagNotes: (_, digests) =>
        [...announced].flatMap(([other, notes]) =>
          other === index ? [] : notes.filter(({ digest }) => digests.includes(digest)),
        ),
    }
    const clock = { monotonicMs: () => state.wallMs, wallMs: () => state.wallMs + skewMs }
    const pulls = new TagPulls(new PullRecords(), clock)
    const notes = new TagNotes({
      catalog,
      pulls,
      isEnabled: () => true,
      onPulled() {},
      applies: () => true,
      clock,
      file: {
        load: async () => saved.get(index),
        save: async (current) => void saved.set(index, current()),
        settled: async () => {},
      },
    })
    const machineTags = new MachineTags({
      catalog,
      membership: fakeMembership([]),
      machine: { os: 'linux', architecture: 'amd64', variant: undefined },
      // Each document serves as its own config.
      async read({ digest }) {
        state.reads += 1
        return Buffer.from(
          JSON.stringify({
            schemaVersion: 2,
            layers: [],
            config: { digest, size: 1, mediaType: 'application/json' },
            created: created.get(digest),
            os: 'linux',
            architecture: architectures.get(digest),
          }),
        )
      },
    })
    const tags = new TagFacts({
      builds: new ClusterBuilds({
        catalog,
        machineTags,
        notes,
        images: { accessOf: () => ({ isOpen: true, reason: 'public' }) },
        tagRules: () => ({ resolve: 'current', disputed: 'majority' }),
      }),
      notes,
      pulls,
      clock,
      images: { dependsOnBuild: () => false },
      isUnavailable: async () => false,
      isUnrestricted: () => false,
      async check() {
        state.checks += 1
        return state.registry
      },
      publicBy: () => undefined,
      hasOtherMirror: () => false,
      metrics: recordingMetrics(),
      ...options,
    })
    const apply = (change: StoreChange, digest: Digest | undefined) => {
      notes.storeChanged(change)
      if (digest === undefined) builds.delete(index)
      else builds.set(index, digest)
    }
    const put = (digest: Digest, origin: Origin) =>
      apply({ type: 'image-put', ...contentOf(digest, origin) }, digest)
    await notes.start()
    const content = found && contentOf(found.digest, found.origin)
    const pins = found?.hasPin
      ? [{ ...contentOf(found.digest, 'imported').image, name: `registry.test/web@${found.digest}` }]
      : []
    apply(
      {
        type: 'snapshot',
        images: content ? [{ ...content.image, updatedMs: found.updatedMs ?? 0 }, ...pins] : [],
        blobs: content?.blobs ?? [],
      },
      found?.digest,
    )
    return {
      put,
      notes,
      /** Begins a private pull. The cluster resolves it to `build`, or else leaves it to the registry. */
      request(build?: Digest) {
        state.wallMs += 5_000
        tags.record(name)
        if (build) tags.record(name, { basis: 'unchecked', detail: '', build: { digest: build } })
      },
      fetch: (digest: Digest) => pulls.manifestRequested({ ...name, digest }),
      remove: () => apply({ type: 'image-deleted', ...stored }, undefined),
      /** Returns the basis and the build. `withCredentials` is the build that containerd gets from the registry. */
      async pull(withCredentials?: Digest, entry?: MirrorEntry) {
        state.wallMs += 5_000
        const decision = await tags.begin(name, { entry }).decide()
        tags.record(name, decision)
        const own = decision.build?.digest
        const digest = 'digest' in decision ? decision.digest : (own ?? withCredentials)
        if (digest !== undefined) put(digest, 'pulled')
        return [decision.basis, digest]
      },
    }
  }
  return { state, start, saved, announced, created, architectures }
}
