import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { type CatalogService, nameOfImage } from '../../../../lib/base/core/cluster.ts'
import { OfferFilter } from '../../../../lib/base/core/reference.ts'
import { encodeDelta } from '../../../../lib/cluster/catalog/replica/delta.ts'
import { drainView } from '../../../../lib/node/status/drain-view.ts'
import { type ViewSources, whereView } from '../../../../lib/node/status/node-view.ts'
import { eventually } from '../../../support/eventually.ts'
import { fakeMember, fakeMembership } from '../../../support/fake-cluster.ts'
import { type CatalogNode, makeNode } from './catalog-node.ts'
import { blob, image } from './store-changes.ts'
import { digestOf, makeIdentity, registry } from './support.ts'

const filter = new OfferFilter({ excluded: [/\/secret:/, /:nightly$/] })
const at = (repository: string, target: string) => `${registry}/${repository}@${digestOf(target)}`
const namesOn = (catalog: CatalogService) => catalog.allTags().map(nameOfImage)

/** Two connected catalogs. */
async function startPair() {
  const identities = [makeIdentity(), makeIdentity()] as const
  const nodes = identities.map((identity) => makeNode({ ...identity, filter })) as [CatalogNode, CatalogNode]
  const members = identities.map(({ peerId }, index) => {
    const member = fakeMember(`node-${index}`, { self: index === 0 })
    return { ...member, record: { ...member.record, peerId } }
  })
  for (const [index, { catalog }] of nodes.entries()) {
    catalog.setOriginState(identities[1 - index]!.peerId, 'live', [registry])
    await catalog.start()
  }
  const [{ catalog }, other] = nodes
  return {
    catalog,
    other: other.catalog,
    sources: { catalog, membership: fakeMembership(members) } as unknown as ViewSources,
    /** Waits until the first node lists exactly these names. */
    expectNames: (names: readonly string[]) =>
      eventually(() => {
        for (const delta of other.published.splice(0)) nodes[0].receive(encodeDelta(delta))
        assert.deepEqual(namesOn(catalog), names)
        return true
      }),
    [Symbol.asyncDispose]: async () => void (await Promise.all(nodes.map((node) => node.catalog.stop()))),
  }
}

function store(catalog: CatalogService, names: Readonly<Record<string, string>>): Promise<void> {
  const images = Object.entries(names).map(([name, target]) => image(name, target))
  return catalog.applyStoreChange({
    type: 'snapshot',
    images,
    blobs: Object.values(names).map((one) => blob(one)),
  })
}

describe('images that are named by digest or as latest', () => {
  it('are listed on peers, but never resolved or counted as tags', async () => {
    await using pair = await startPair()
    await store(pair.other, { [`${registry}/app:latest`]: 'a', [`${registry}/app:1@${digestOf('b')}`]: 'b' })
    await pair.expectNames([`${registry}/app:latest`, at('app', 'b')])
    for (const tag of ['latest', '1', '_starling.latest', '_starling.digest'])
      assert.equal(pair.catalog.findTag(registry, 'app', tag).state, 'unknown', tag)
    assert.deepEqual(pair.catalog.tags(registry, 'app'), [])
    assert.deepEqual([pair.catalog.summaries()[0]?.tags, pair.other.summaries()[0]?.localTags], [0, 0])
  })

  it("omit CRI's name by digest while a tag names the image", async () => {
    await using pair = await startPair()
    await store(pair.other, { [`${registry}/app:1`]: 'a', [at('app', 'a')]: 'a' })
    await pair.expectNames([`${registry}/app:1`])
    await store(pair.other, { [`${registry}/app:1`]: 'b', [at('app', 'b')]: 'b', [at('app', 'a')]: 'a' })
    await pair.expectNames([`${registry}/app:1`, at('app', 'a')])
  })

  it('are not listed if they are excluded', async () => {
    await using pair = await startPair()
    await store(pair.other, {
      [`${registry}/secret:latest`]: 'a',
      [at('secret', 'b')]: 'b',
      [`${registry}/app:nightly`]: 'c',
      [at('app', 'c')]: 'c',
      [`${registry}/open:latest`]: 'c',
    })
    await pair.expectNames([`${registry}/open:latest`])
  })

  it('are listed on a node without peers', async (t) => {
    const { catalog } = makeNode({ ...makeIdentity(), filter })
    await catalog.start()
    t.after(() => catalog.stop())
    await store(catalog, { [`${registry}/app:latest`]: 'a', [at('app', 'b')]: 'b' })
    await eventually(() => namesOn(catalog).length > 0)
    assert.deepEqual(namesOn(catalog), [`${registry}/app:latest`, at('app', 'b')])
    assert.deepEqual(catalog.findLatest(registry, 'app'), {
      state: 'agreed',
      digest: digestOf('a'),
      holders: 1,
    })
    assert.equal(catalog.tagHolders(registry, 'app', 'latest')[0]?.digest, digestOf('a'))
    assert.deepEqual(catalog.builds(registry, 'app').toSorted(), [digestOf('a'), digestOf('b')].sort())
  })

  it('are copied before a drain, without a latest on which nodes differ', async () => {
    await using pair = await startPair()
    await store(pair.catalog, { [`${registry}/moving:latest`]: 'new' })
    await store(pair.other, {
      [`${registry}/app:latest`]: 'a',
      [at('app', 'b')]: 'b',
      [`${registry}/moving:latest`]: 'old',
    })
    await pair.expectNames([
      `${registry}/app:latest`,
      at('app', 'b'),
      ...Array(2).fill(`${registry}/moving:latest`),
    ])
    await eventually(() => whereView(`${registry}/moving`, pair.sources).disputed.length === 2)
    assert.deepEqual(drainView('node-1', pair.sources).copyAs, [
      `${registry}/app:latest@${digestOf('a')}`,
      at('app', 'b'),
      at('moving', 'old'),
    ])
  })
})

it('reports the repositories that a peer has changed, and finds their names', async () => {
  await using pair = await startPair()
  const [app, web] = [`${registry}/app:1`, `${registry}/web:1`]
  await store(pair.other, { [app]: 'a' })
  await pair.expectNames([app])
  const changes: unknown[] = []
  pair.catalog.onChanged((_, repositories) => changes.push(...(repositories ?? ['all'])))
  await store(pair.other, { [app]: 'a', [web]: 'b' })
  await pair.expectNames([app, web])
  const found = pair.catalog.findNames(({ repository }) => repository === 'web')
  assert.deepEqual(Array.from(found, nameOfImage), [web])
  await store(pair.other, { [web]: 'b' })
  await pair.expectNames([web])
  pair.catalog.reconsider(digestOf('b'))
  assert.deepEqual(changes, ['web', 'app', 'all'])
})
