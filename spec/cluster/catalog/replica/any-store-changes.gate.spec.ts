import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { StoreChange } from '../../../../lib/base/core/content-store.ts'
import type { Digest } from '../../../../lib/base/core/digest.ts'
import { canonicalRegistry, OfferFilter, tryParseReference } from '../../../../lib/base/core/reference.ts'
import { StoreView } from '../../../../lib/base/core/store-view.ts'
import { isReserved } from '../../../../lib/cluster/catalog/replica/listed-names.ts'
import { maxDepth } from '../../../../lib/cluster/catalog/replica/reach.ts'
import { fc } from '../../../support/fast-check.ts'
import { isGate } from '../../../support/scope.ts'
import { AnnouncedStore, blob, image } from './store-changes.ts'
import { digestOf } from './support.ts'

/** Computes the expected offers with a full scan of the store. */
function model(
  view: StoreView,
  filter: OfferFilter,
): Map<string, { digests: Set<Digest>; tags: Set<string> }> {
  const offers = new Map<string, { digests: Set<Digest>; tags: Set<string> }>()
  const of = (registry: string) => {
    const known = offers.get(registry) ?? { digests: new Set(), tags: new Set() }
    offers.set(registry, known)
    return known
  }
  const references = [...view.images.values()].flatMap(({ name, target }) => {
    const reference = tryParseReference(name)
    return reference === undefined ? [] : [{ reference, target }]
  })
  /** Blobs referenced only by excluded images, as `registry digest`. */
  const excluded = new Set<string>()
  const isExcluded = ({ registry }: { registry: string }, target: Digest): boolean => {
    const names = references.filter((one) => one.target === target && one.reference.registry === registry)
    const excludes = names.map(({ reference: { repository, tag } }) => ({
      tag,
      excluded: filter.excludes(registry, repository, tag),
    }))
    return (
      excludes.some((name) => name.excluded) &&
      !excludes.some((name) => name.tag !== undefined && !name.excluded)
    )
  }
  for (const { reference, target } of references) {
    const isPrivate = isExcluded(reference, target)
    let level = new Set([target])
    for (let depth = 0; depth <= maxDepth; depth += 1) {
      const next = new Set<Digest>()
      for (const digest of level) {
        const found = view.blobs.get(digest)
        if (found === undefined) continue
        if (isPrivate) excluded.add(`${reference.registry} ${digest}`)
        else of(reference.registry).digests.add(digest)
        for (const child of found.children ?? []) next.add(child)
      }
      level = next
    }
    const { registry, repository, tag, digest } = reference
    if (tag === undefined || digest !== undefined || !view.blobs.has(target)) continue
    if (filter.offers(registry, repository, tag)) of(registry).tags.add(`${repository}:${tag}@${target}`)
  }
  for (const { digest, sources } of view.blobs.values()) {
    for (const host of sources.map(canonicalRegistry)) {
      const ported = references.some(({ reference }) => reference.registry.startsWith(`${host}:`))
      if (!ported && !excluded.has(`${host} ${digest}`)) of(host).digests.add(digest)
    }
  }
  return offers
}

const blobNames = ['a', 'b', 'c', 'd', 'e', 'f']
const registries = ['docker.io', 'r.example', 'r.example:5000']
const anyBlob = fc
  .record({
    name: fc.constantFrom(...blobNames),
    children: fc.option(fc.uniqueArray(fc.constantFrom(...blobNames), { maxLength: 3 }), {
      nil: undefined,
    }),
    sources: fc.uniqueArray(fc.constantFrom('docker.io', 'index.docker.io', 'r.example'), { maxLength: 2 }),
  })
  .map(({ name, children, sources }) => blob(name, children, sources))
const anyImage = fc
  .record({
    registry: fc.constantFrom(...registries),
    rest: fc.constantFrom('x/y:1', 'x/y:2', 'x/y:latest', 'x/z', `x/y@${digestOf('a')}`),
    target: fc.constantFrom(...blobNames),
    namespace: fc.constantFrom('k8s.io', 'default'),
  })
  .map(({ registry, rest, target, namespace }) => image(`${registry}/${rest}`, target, namespace))
const anyChange: fc.Arbitrary<StoreChange> = fc.oneof(
  fc.record({
    type: fc.constant('image-put' as const),
    image: anyImage,
    blobs: fc.array(anyBlob, { maxLength: 3 }),
  }),
  anyImage.map(({ namespace, name }) => ({ type: 'image-deleted' as const, namespace, name })),
  anyBlob.map((put) => ({ type: 'blob-put' as const, blob: put })),
  fc.constantFrom(...blobNames).map((name) => ({ type: 'blob-deleted' as const, digest: digestOf(name) })),
  fc.record({
    type: fc.constant('snapshot' as const),
    images: fc.uniqueArray(anyImage, {
      maxLength: 4,
      selector: ({ namespace, name }) => namespace + name,
    }),
    blobs: fc.uniqueArray(anyBlob, { maxLength: 6, selector: ({ digest }) => digest }),
  }),
)

const tagText = (pair: { repository: string; tag: string; digest: string }) =>
  `${pair.repository}:${pair.tag}@${pair.digest}`

/** The names with a reserved tag that a new inventory of the store announces. */
function listingsIn(view: StoreView, filter: OfferFilter, registry: string): string[] {
  const snapshot = {
    type: 'snapshot',
    images: [...view.images.values()],
    blobs: [...view.blobs.values()],
  } as const
  const change = new AnnouncedStore(filter).announce(snapshot).find((one) => one.registry === registry)
  return change?.addedTags.filter(({ tag }) => isReserved(tag)).map(tagText) ?? []
}

describe('any sequence of store changes', () => {
  const filters = {
    'with nothing excluded': new OfferFilter(),
    'with excluded images': new OfferFilter({ excluded: [/x\/y:2$/, /^docker\.io\/x\/z:/] }),
  }
  for (const [name, filter] of Object.entries(filters))
    it(`produces offers and deltas that match a full scan, ${name}`, async () => {
      await fc.assert(
        fc.property(fc.array(anyChange, { maxLength: 25 }), (changes) => {
          const local = new AnnouncedStore(filter)
          const view = new StoreView()
          const told = new Map<string, Set<string>>()
          for (const change of changes) {
            view.apply(change)
            for (const { registry, ...lists } of local.announce(change)) {
              const known = told.get(registry) ?? new Set()
              told.set(registry, known)
              for (const gone of [...lists.removedDigests, ...lists.removedTags.map(tagText)]) {
                assert.ok(known.delete(gone), 'only what was offered is taken back')
              }
              for (const come of [...lists.addedDigests, ...lists.addedTags.map(tagText)]) {
                assert.ok(!known.has(come), 'nothing is offered twice')
                known.add(come)
              }
            }
            const expected = model(view, filter)
            for (const registry of registries) {
              const offers = expected.get(registry)
              const all = new Set<string>([
                ...(offers?.digests ?? []),
                ...(offers?.tags ?? []),
                ...listingsIn(view, filter, registry),
              ])
              assert.deepEqual(told.get(registry) ?? new Set(), all, registry)
              for (const digest of blobNames.map(digestOf))
                assert.equal(local.hasDigest(registry, digest), offers?.digests.has(digest) === true)
            }
          }
        }),
        { numRuns: isGate ? 100 : 300 },
      )
    })
})
