import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { CatalogService, TagName, TagNote } from '../../lib/core/cluster.ts'
import type { StoreChange } from '../../lib/core/content-store.ts'
import type { Digest } from '../../lib/core/digest.ts'
import type { MirrorEntry } from '../../lib/core/lookup.ts'
import type { TagCheck } from '../../lib/core/tag-check.ts'
import { ClusterBuilds } from '../../lib/tags/cluster-builds.ts'
import { withLatestTags } from '../../lib/tags/latest-tags.ts'
import { MachineTags } from '../../lib/tags/machine-tags.ts'
import type { SavedNotes } from '../../lib/tags/notes-file.ts'
import { TagNotes } from '../../lib/tags/tag-notes.ts'
import { TagPulls } from '../../lib/tags/tag-pulls.ts'
import { TagResolver, type TagResolverOptions } from '../../lib/tags/tag-resolver.ts'
import {
  fakeCatalog,
  fakeDigest,
  fakeMember,
  fakeMembership,
  recordingMetrics,
} from '../support/fake-cluster.ts'

const name: TagName = { registry: 'registry.test', repository: 'web', tag: 'main' }
const stored = { namespace: 'k8s.io', name: 'registry.test/web:main' }
const [a, b] = [fakeDigest('a'), fakeDigest('b')]
const serves = (digest: Digest): TagCheck => ({ state: 'served', digest })
const down: TagCheck = { state: 'down', problem: 'no response' }

type Origin = 'pulled' | 'imported' | 'built' | 'ended'

function contentOf(target: Digest, origin: Origin) {
  const labels =
    origin === 'built' ? { sources: [] } : { sources: [name.registry], repositories: ['registry.test/web'] }
  return {
    image: {
      ...stored,
      target,
      ...(origin === 'imported' && { imported: true as const }),
      ...(origin === 'ended' && { isImportEnded: true as const }),
    },
    blobs: [{ digest: target, sizeBytes: 1, children: [], ...labels }],
  }
}

/** Nodes that share one view of the tag and of each other's notes. */
function createCluster(options: Partial<TagResolverOptions> = {}) {
  const builds = new Map<number, Digest>()
  const announced = new Map<number, readonly TagNote[]>()
  const saved = new Map<number, SavedNotes>()
  const created = new Map<Digest, string>()
  const state = { registry: down as TagCheck, checks: 0, wallMs: 1e12 }

  async function start(
    index: number,
    found?: { digest: Digest; origin: Origin; updatedMs?: number },
    skewMs = 0,
  ) {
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
      setTagNotes: (notes) => void announced.set(index, notes),
      peerTagNotes: (_, digests) =>
        [...announced].flatMap(([other, notes]) =>
          other === index ? [] : notes.filter(({ digest }) => digests.includes(digest)),
        ),
    }
    const clock = { monotonicMs: () => state.wallMs, wallMs: () => state.wallMs + skewMs }
    const pulls = new TagPulls(clock)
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
      read: async ({ digest }) =>
        Buffer.from(
          JSON.stringify({
            schemaVersion: 2,
            layers: [],
            config: { digest, size: 1, mediaType: 'application/json' },
            created: created.get(digest),
          }),
        ),
    })
    const tags = new TagResolver({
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
      images: { dependsOnBuild: () => false, wasReached: () => true },
      isUnavailable: async () => false,
      isUnrestricted: () => false,
      async check() {
        state.checks += 1
        return state.registry
      },
      olderImports: async () => [],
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
    announced.delete(index)
    await notes.start()
    const content = found && contentOf(found.digest, found.origin)
    apply(
      {
        type: 'snapshot',
        images: content ? [{ ...content.image, updatedMs: found.updatedMs ?? 0 }] : [],
        blobs: content?.blobs ?? [],
      },
      found?.digest,
    )
    return {
      put,
      /** Begins a private pull. The cluster resolves it to `build`, or else leaves it to the registry. */
      request(build?: Digest) {
        state.wallMs += 5_000
        tags.record(name, 'first')
        if (build) tags.record(name, 'second', { basis: 'unchecked', detail: '', build: { digest: build } })
      },
      fetch: (digest: Digest) => pulls.manifestRequested({ ...name, digest }),
      remove: () => apply({ type: 'image-deleted', ...stored }, undefined),
      /** Returns the basis and the build. `withCredentials` is the build that containerd gets from the registry. */
      async pull(withCredentials?: Digest, entry?: MirrorEntry) {
        state.wallMs += 5_000
        const decision = await tags.begin(name, { entry }).decide()
        tags.record(name, entry, decision)
        const own = decision.build?.digest
        const digest = 'digest' in decision ? decision.digest : (own ?? withCredentials)
        if (digest !== undefined) put(digest, 'pulled')
        return [decision.basis, digest]
      },
    }
  }
  return { state, start, announced, created }
}

describe('pulls of one tag that overlap on a node', () => {
  const c = fakeDigest('c')
  // `?` is a request that is left to the registry, `?a` one that the cluster resolves, `!a` the request for that build's manifest,
  // `a` its arrival, and `-` its removal.
  for (const [title, steps, expected] of [
    ['an old build stays old if the next pull has begun', '?a ? a', b],
    ['an old build stays old if the next pull overtakes it', '?a ?b b a', b],
    ["an old build stays old if it arrives after the registry's", '?a ? c a', b],
    ["the registry's build is new although the cluster has resolved a later pull", '? ?b c', c],
    ['the registry can return to a build from an outage', '?a a ?a ? c ? a', a],
    ['also if the outage has replaced that build', '?a a ?a ?b b ? a', a],
    ['also if that build was removed', '?a a ?a - ? a', a],
    ['an old build stays old if it returns before its replacement is reported', '?a a ?b ?a b ? a', b],
    ["the request for its manifest does not make a build the registry's", '?a ? !a a', b],
  ] as const)
    it(title, async () => {
      const { start } = createCluster()
      const [holder, node, other] = [await start(0), await start(1), await start(2)]
      for (const build of [a, b]) {
        holder.request()
        holder.put(build, 'pulled')
      }
      for (const step of steps.split(' ')) {
        const build = { a, b, c }[step.slice(-1)]
        if (step.startsWith('?')) node.request(build)
        else if (step.startsWith('!')) node.fetch(build as Digest)
        else if (step === '-') node.remove()
        else node.put(build as Digest, 'pulled')
      }
      assert.deepEqual(await other.pull(), ['unchecked', expected])
    })

  for (const arrivals of [[a], [b, a]])
    it(`a slow download from the registry keeps its age, as arrival ${arrivals.length}`, async () => {
      const { start } = createCluster()
      const [holder, node, other] = [await start(0), await start(1), await start(2)]
      node.request()
      node.fetch(a)
      holder.request()
      holder.put(b, 'pulled')
      node.request()
      for (const build of arrivals) node.put(build, 'pulled')
      assert.deepEqual(await other.pull(), ['unchecked', b])
    })
})

describe('resolveTags: current', () => {
  it('requests no tag that the cluster lacks, and follows the registry otherwise', async () => {
    const { state, start } = createCluster()
    const node = await start(0)
    assert.deepEqual([await node.pull(a), state.checks], [['cluster', a], 0])
    state.registry = serves(a)
    assert.deepEqual(await node.pull(), ['unchanged', a])
    state.registry = serves(b)
    assert.deepEqual(await node.pull(), ['moved', b])
  })

  it('announces nothing new for a tag that has not moved', async () => {
    const { state, start, announced } = createCluster()
    const [first, second] = [await start(0), await start(1)]
    await first.pull(a)
    state.registry = serves(a)
    const before = announced.get(0)
    for (const node of [first, second]) await node.pull()
    assert.equal(announced.get(0), before)
    assert.deepEqual(announced.get(1), before)
  })

  it('serves the last build in an outage, also after a rollback on a node whose clock is behind', async () => {
    const { state, start } = createCluster()
    const [behind, second, third] = [await start(0, undefined, -3_600_000), await start(1), await start(2)]
    await behind.pull(a)
    state.registry = serves(b)
    for (const node of [second, third]) await node.pull()
    state.registry = serves(a)
    await behind.pull()
    await start(0, { digest: a, origin: 'pulled' })
    state.registry = down
    assert.deepEqual(await second.pull(), ['unchecked', a])
  })

  it('notes the build that a slow registry has served to containerd', async () => {
    const { state, start } = createCluster()
    for (const index of [0, 1]) await start(index, { digest: a, origin: 'pulled' })
    state.registry = { state: 'undecided', problem: 'slow' }
    assert.deepEqual(await (await start(2)).pull(b), ['registry', b])
    state.registry = down
    assert.deepEqual(await (await start(3)).pull(), ['unchecked', b])
  })

  for (const [state, hasCredentials, publicBy, basis] of [
    ['refused', false, undefined, 'registry'],
    ['refused', false, 'served', 'unchecked'],
    ['refused', true, 'served', 'registry'],
    ['refused', false, 'setting', 'unchecked'],
    ['refused', true, 'setting', 'registry'],
    ['refused', true, 'import', 'unchecked'],
    ['missing', false, undefined, 'unchecked'],
    ['missing', true, undefined, 'registry'],
    ['missing', true, 'served', 'unchecked'],
  ] as const) {
    it(`without a second entry, a ${state} tag, ${hasCredentials ? 'with' : 'without'} the node's credentials and public by ${publicBy ?? 'default'}, is ${basis}`, async () => {
      const cluster = createCluster({ publicBy: () => publicBy })
      cluster.state.registry = { state, hasCredentials }
      const node = await cluster.start(0, { digest: a, origin: 'pulled' })
      assert.equal((await node.pull())[0], basis)
    })
  }

  it('an import wins without a request, even after a pull and a restart of its node, until it is removed', async () => {
    const { state, start } = createCluster()
    const [importer, other] = [await start(0), await start(1)]
    await other.pull(a)
    state.registry = serves(a)
    importer.put(b, 'imported')
    assert.deepEqual(await importer.pull(), ['import', b])
    const restarted = await start(0, { digest: b, origin: 'pulled' })
    assert.deepEqual([await other.pull(), state.checks], [['import', b], 0])
    restarted.remove()
    state.registry = { state: 'refused', hasCredentials: false }
    assert.deepEqual(await other.pull(), ['unchecked', b])
    state.registry = serves(a)
    assert.deepEqual(await other.pull(), ['moved', a])
  })

  it('an import from before the first start follows the registry, and one during a restart does not', async () => {
    const { state, start } = createCluster()
    state.registry = serves(b)
    const node = await start(0, { digest: a, origin: 'imported', updatedMs: state.wallMs - 1 })
    assert.deepEqual(await node.pull(), ['moved', b])
    state.wallMs += 5_000
    const restarted = await start(0, { digest: a, origin: 'imported', updatedMs: state.wallMs })
    assert.deepEqual(await restarted.pull(), ['import', a])
  })

  it('orders preloaded archives by their creation time, and a node keeps its own if they have none', async () => {
    for (const isDated of [true, false]) {
      const { start, created } = createCluster()
      if (isDated) created.set(a, '2001-01-01T00:00:00Z').set(b, '2001-02-01T00:00:00Z')
      const old = await start(0, { digest: a, origin: 'imported' })
      await start(1, { digest: a, origin: 'imported' })
      const updated = await start(2, { digest: b, origin: 'imported' })
      assert.deepEqual([(await updated.pull())[1], (await old.pull())[1]], [b, isDated ? b : a])
    }
  })

  it('announces the age of a build from before its start only in a dispute', async () => {
    const { state, start, announced } = createCluster()
    await start(0, { digest: a, origin: 'pulled', updatedMs: state.wallMs })
    await start(1, { digest: b, origin: 'pulled', updatedMs: state.wallMs })
    assert.deepEqual([...announced.keys()], [1])
  })

  it('spares the next pulls a timeout that containerd has just had, but not that of a slow registry', async () => {
    for (const [late, next] of [
      ['unresponsive', 'unchecked'],
      ['slow', 'registry'],
    ] as const) {
      const { state, start } = createCluster({ publicBy: () => 'served' })
      const node = await start(0, { digest: a, origin: 'pulled' })
      const basisAt = async (entry: MirrorEntry) => (await node.pull(undefined, entry))[0]
      state.registry = { state: 'undecided', problem: '', late }
      assert.equal(await basisAt('first'), 'registry')
      state.wallMs += 3_000
      assert.deepEqual([await basisAt('second'), await basisAt('first')], ['unchecked', next])
      state.wallMs += 5_000
      assert.equal(await basisAt('first'), 'registry')
    }
  })

  it('a name that stays after its import was removed follows the registry', async () => {
    const { state, start } = createCluster()
    const node = await start(0, { digest: a, origin: 'imported' })
    node.put(a, 'ended')
    state.registry = serves(b)
    assert.deepEqual(await node.pull(), ['moved', b])
  })

  it('a build follows the registry once it is pushed', async () => {
    const { state, start } = createCluster()
    const [builder, other] = [await start(0), await start(1)]
    builder.put(a, 'built')
    state.registry = serves(b)
    assert.deepEqual(await other.pull(), ['import', a])
    builder.put(a, 'pulled')
    assert.deepEqual(await other.pull(), ['moved', b])
  })

  it('the import of an older node wins', async () => {
    const { state, start } = createCluster({ olderImports: async () => [a] })
    state.registry = serves(b)
    assert.deepEqual(await (await start(0, { digest: a, origin: 'pulled' })).pull(), ['import', a])
  })

  it('counts the holders of latest together, whether or not they share that tag', () => {
    const [one, two] = [fakeMember('one').record.peerId, fakeMember('two').record.peerId]
    const catalog = {
      ...fakeCatalog({ registries: [] }),
      tagHolders: () => [one, two].map((holder) => ({ digest: a, holders: [holder] })),
    }
    const find = (registry: string) =>
      withLatestTags(catalog, (name) => name === 'current.test').findTag(registry, 'web', 'latest')
    assert.deepEqual(find('current.test'), { state: 'agreed', digest: a, holders: 2 })
    assert.deepEqual(find('other.test'), { state: 'unknown' })
  })
})
