import assert from 'node:assert/strict'
import { it, type TestContext } from 'node:test'
import type { Digest } from '../../../lib/base/core/digest.ts'
import type { PeerRpc } from '../../../lib/base/core/messaging.ts'
import { systemClock } from '../../../lib/base/system/clock.ts'
import { createKeptImages, type KeptImagesOptions } from '../../../lib/images/keep/keep.ts'
import { type KeepStoreOptions, keepStore } from '../../../lib/images/keep/keep-store.ts'
import { fakeMember, fakeMembership, recordingLog, recordingMetrics } from '../../support/fake-cluster.ts'
import { configWith, keptCopy, layoutConfig } from '../../support/fixtures.ts'
import { buildImage } from '../../support/oci-image.ts'
import { expectedBytes } from '../../support/store-testing.ts'

const image = keptCopy({ lastUsedMs: Date.now() })
const ports = { clock: systemClock, log: recordingLog(), metrics: recordingMetrics() }

/** Whether a node in the zone `own` begins the copy that a peer requests. */
async function beginsCopy(t: TestContext, keys: object, zone: string): Promise<boolean> {
  const { dataDir } = await layoutConfig(t, [])
  const settings = { config: configWith({ dataDir, keepUsed: { enabled: true }, ...keys }) }
  const sender = fakeMember('sender', { zone })
  const read = t.mock.fn(async () => undefined)
  const network = {
    hasInventory: () => true,
    store: { status: () => ({ state: 'connected' }) },
    catalog: { registries: () => [image.registry] },
    membership: fakeMembership([fakeMember('self', { self: true, zone: 'own' }), sender]),
    manifests: { read },
  }
  const options = {
    ...ports,
    settings: { current: () => settings },
    network: () => network,
    imports: () => [],
  }
  const kept = createKeptImages(options as unknown as KeptImagesOptions)
  t.after(() => kept.stop())
  const handle = t.mock.fn<PeerRpc['handle']>()
  kept.observer.connected({ rpc: { handle } } as never)
  const respond = handle.mock.calls[0]?.arguments[1] ?? assert.fail('no handler')
  await Array.fromAsync(respond(sender.record.peerId, Buffer.from(JSON.stringify({ type: 'keep', image }))))
  return read.mock.callCount() > 0
}

const metered = { transfer: { metered: true } }
for (const [title, keys, zone, expected] of [
  ['by default', {}, 'other', true],
  ['over its metered link', metered, 'other', false],
  ['within its metered zone', metered, 'own', true],
  [
    'over its metered link for its own rule',
    { ...metered, keep: [{ images: 'r.test', copies: 2 }] },
    'other',
    true,
  ],
  ['with spread: false', { spread: false }, 'own', false],
  ['of an excluded image', { excludeReferences: ['^r.test/team'] }, 'own', false],
  ['while keeping is off', { keepUsed: { enabled: false } }, 'own', false],
] as const)
  it(`a node downloads ${expected ? 'a' : 'no'} copy ${title}`, async (t) =>
    assert.equal(await beginsCopy(t, keys, zone), expected))

const storeWith = (parts: object) =>
  keepStore({ ...ports, config: () => configWith({}), ...parts } as unknown as KeepStoreOptions)

it('only a registry that responds, and is not declared down, counts as up', async () => {
  for (const [hosts, state, isDeclared, expected] of [
    [['host'], 'up', false, 'up'],
    [['host'], 'limited', false, 'up'],
    [['host'], 'up', true, 'down'],
    [['host'], 'down', false, 'down'],
    [['host'], 'obstructed', false, 'down'],
    [undefined, 'down', false, 'down'],
    [[], 'down', false, 'none'],
  ] as const) {
    const registryClient = { allHostsOf: async () => hosts, checkOutage: async () => state }
    const network = () => ({ tags: { declarations: { has: () => isDeclared } } })
    assert.equal(
      await storeWith({ registryClient, network }).checkRegistry(image),
      expected,
      `${hosts} ${state}`,
    )
  }
})

it('a copy is private unless its image is known to be open without an outage', () => {
  const isPrivate = (isOpenIn: (state: string) => boolean) => {
    const images = { accessOf: (_: unknown, state: string) => ({ isOpen: isOpenIn(state) }) }
    return storeWith({ network: () => ({ imageAccess: { images } }) }).isPrivate(image)
  }
  assert.deepEqual([isPrivate(() => true), isPrivate((state) => state === 'down')], [false, true])
  assert.equal(storeWith({ network: () => undefined }).isPrivate(image), true)
})

it('a copy takes a missing layer from the registry only for a public, pulled image on an unmetered node', async () => {
  const built = await buildImage({ seed: 'app', layers: [{ sizeBytes: 10 }] })
  async function hasSource({ keys = {}, isOpen = true, isImport = false }) {
    const network = {
      imageAccess: { images: { accessOf: () => ({ isOpen }) } },
      manifests: { read: ({ digest }: { digest: Digest }) => expectedBytes(built, digest) },
      catalog: {
        hasLocal: (_: string, digest: Digest) => digest !== built.layers[0]?.digest,
        findHolders: () => ({ holders: 0 }),
      },
    }
    const registryClient = { blobAccess: async () => ({ access: 'serves' }) }
    const { writer } = storeWith({ config: () => configWith(keys), network: () => network, registryClient })
    return (await writer.blobsOf(keptCopy({ digest: built.root.digest, isImport }))) !== undefined
  }
  const cases = [{}, { keys: metered }, { isOpen: false }, { isImport: true }]
  assert.deepEqual(await Promise.all(cases.map(hasSource)), [true, false, false, false])
})
