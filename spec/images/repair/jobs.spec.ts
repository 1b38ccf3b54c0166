import assert from 'node:assert/strict'
import fs from 'node:fs/promises'
import { syncBuiltinESMExports } from 'node:module'
import { it, type TestContext } from 'node:test'
import { parseConfig } from '../../../lib/base/config/config-file.ts'
import type { CatalogMark } from '../../../lib/base/core/cluster.ts'
import type { Digest } from '../../../lib/base/core/digest.ts'
import type { RepairProgress } from '../../../lib/base/core/repair.ts'
import { hostPlatform } from '../../../lib/base/system/host-platform.ts'
import { Carriers } from '../../../lib/images/repair/carriers.ts'
import { RepairJobs } from '../../../lib/images/repair/jobs.ts'
import { eventually } from '../../support/eventually.ts'
import { fakeCatalog } from '../../support/fake-cluster.ts'
import { buildImage } from '../../support/oci-image.ts'

const registry = 'r.test'
const name = `${registry}/app:1`
const image = await buildImage({ seed: 'repair', layers: [{ sizeBytes: 100 }] })
const layer = image.layers[0]?.digest ?? assert.fail()
const config = parseConfig('retainLayers: true', 'config.yaml', { hostname: 'node' })

/** A node whose image lacks its layer, which no peer has. */
function startNode(test: TestContext) {
  const stored = new Set([image.root.digest, image.config.digest])
  const state = { openStores: 0, retained: [] as Digest[], isSilent: false, outage: 'up', path: '' }

  /** Its catalog lists only the blobs that are added to `listed`, as a stopped one would miss later ones. */
  function createNetwork() {
    const own = { listed: new Set(stored), claims: [] as readonly CatalogMark[], isClaimedElsewhere: false }
    const catalog = {
      ...fakeCatalog({ registries: [registry] }),
      hasLocal: (_: string, digest: Digest) => own.listed.has(digest),
      markValues: () => () => (own.isClaimedElsewhere ? [{ value: 1 }] : []),
      setMarks: (claims: readonly CatalogMark[]) => Object.assign(own, { claims }),
    }
    const store = { source: () => ({ kind: 'oci-layout', path: state.path }), reader: () => ({}) }
    return Object.assign(own, { catalog, store, hasInventory: () => true })
  }

  const networks = { current: createNetwork() as ReturnType<typeof createNetwork> | undefined }
  const carriers = new Carriers(hostPlatform(), () => {})
  const jobs = new RepairJobs(
    {
      config: () => config,
      network: () => networks.current,
      carriers,
      registryClient: { checkOutage: async () => state.outage },
      upstream: {
        checkTag: async () => (state.isSilent ? { state: 'down', isSilent: true } : { state: 'refused' }),
      },
      log: { warn: assert.fail },
    } as never,
    {
      retain: async (_, manifest) => void state.retained.push(manifest),
      openStore() {
        state.openStores += 1
        return {
          targetOf: async (asked) => (asked === name ? image.root.digest : undefined),
          read: async (digest) =>
            Buffer.concat(await Array.fromAsync(image.blobs.get(digest)?.bytes() ?? [])),
          has: async (digest) => stored.has(digest),
          discardsLayersOf: async () => false,
          write: async () => assert.fail('no peer has the layer'),
          async removeNames() {},
          [Symbol.dispose]() {
            state.openStores -= 1
          },
        }
      },
    },
  )
  test.after(() => jobs.stop())
  const call = async (action: 'start' | 'wait' | 'end', more = {}) =>
    (await jobs.handle(`repair-${action}`, {
      id: 'a',
      image: { name },
      restored: [],
      ...more,
    })) as RepairProgress
  /** Whether containerd would get the carrier. */
  function pulls({ carrier: digest = layer }: RepairProgress): boolean {
    const query = {
      registry,
      target: { kind: 'digest', repository: 'app', digest },
      from: 'containerd',
    } as const
    return carriers.lookup(registry, query, () => true)?.generated !== undefined
  }
  return {
    jobs,
    call,
    pulls,
    state,
    stored,
    networks,
    createNetwork,
    first: networks.current ?? assert.fail(),
  }
}

it('claims the missing layer, offers a carrier, and is done once the catalog lists the layer', async (test) => {
  const { call, pulls, state, stored, first } = startNode(test)
  const progress = await call('start')
  assert.deepEqual([progress.phase, pulls(progress), first.claims.length], ['carrier', true, 1])
  assert.deepEqual(state.retained, [image.root.digest])
  for (const blobs of [stored, first.listed]) blobs.add(layer)
  assert.partialDeepStrictEqual(await call('wait', { phase: 'carrier' }), {
    phase: 'done',
    restored: [{ digest: layer, source: 'registry' }],
  })
  await call('end')
  assert.deepEqual([pulls(progress), first.claims, state.openStores], [false, [], 0])
})

it('lasts as long as the command waits for it, and ends two minutes after the last request', async (test) => {
  const { call, pulls, state, first } = startNode(test)
  const progress = await call('start')
  test.mock.timers.enable({ apis: ['setTimeout'] })
  for (let request = 0; request < 5; request++) {
    assert.equal((await call('wait')).phase, 'carrier')
    test.mock.timers.tick(119_000)
  }
  test.mock.timers.tick(1_000)
  test.mock.timers.reset()
  await assert.rejects(call('wait'), { code: 'NOT_FOUND' })
  await eventually(() => state.openStores === 0)
  assert.deepEqual([pulls(progress), first.claims], [false, []])
})

it('claims the layer again in a restarted network, and finishes with that catalog', async (test) => {
  const { call, stored, networks, createNetwork } = startNode(test)
  await call('start')
  networks.current = undefined
  assert.equal((await call('wait')).phase, 'carrier')
  const second = createNetwork()
  networks.current = second
  await call('wait')
  assert.equal(second.claims.length, 1)
  for (const blobs of [stored, second.listed]) blobs.add(layer)
  assert.equal((await call('wait', { phase: 'carrier' })).phase, 'done')
})

it("does not wait for a claim that only the stopped network's catalog has", async (test) => {
  const { call, first, networks, createNetwork } = startNode(test)
  first.isClaimedElsewhere = true
  const starting = call('start')
  networks.current = createNetwork()
  assert.equal((await starting).phase, 'carrier')
})

it('fails without a carrier if the registry is silent, or if the node lacks the image', async (test) => {
  const { call, state } = startNode(test)
  state.isSilent = true
  const failures = await Promise.all([call('start'), call('start', { id: 'b', image: { name: `${name}0` } })])
  assert.deepEqual(
    failures.map(({ failure, carrier }) => [failure?.code, carrier]),
    [
      ['REGISTRY_DOWN', undefined],
      ['NODE_FAILED', undefined],
    ],
  )
})

for (const [isServed, outage, code] of [
  [false, 'up', 'CARRIER_MISSED'],
  [true, 'up', 'REGISTRY_REFUSED'],
  [true, 'down', 'REGISTRY_DOWN'],
] as const)
  it(`reports the kubelet's failed pull as ${code}`, async (test) => {
    const { call, pulls, state } = startNode(test)
    const progress = await call('start')
    if (isServed) pulls(progress)
    state.outage = outage
    assert.equal((await call('end', { pullError: 'not found' })).failure?.code, code)
  })

it('runs four repairs at most, starts each once, and ends them all at a stop', async (test) => {
  const { jobs, call, state } = startNode(test)
  await Promise.all(['a', 'a', 'b', 'c', 'd'].map((id) => call('start', { id })))
  await assert.rejects(call('start', { id: 'e' }), { code: 'USAGE' })
  assert.equal(state.openStores, 4)
  await jobs.stop()
  assert.equal(state.openStores, 0)
})

it('rejects an invalid request, and a start without a network', async (test) => {
  const { call, networks, state } = startNode(test)
  for (const body of [{ id: 1 }, { image: name }, { image: { name, digest: 'x' } }, { restored: ['x'] }])
    await assert.rejects(call('start', body), { code: 'USAGE' })
  networks.current = undefined
  await assert.rejects(call('start'), { code: 'USAGE' })
  assert.equal(state.openStores, 0)
})

it('stops when another program fills the disk', async (test) => {
  const disk = { blocks: 100, frsize: 2 ** 30, bavail: 50 }
  const { mock } = test.mock.method(fs, 'statfs', async () => disk)
  syncBuiltinESMExports()
  test.after(() => {
    mock.restore()
    syncBuiltinESMExports()
  })
  const { call, pulls, state } = startNode(test)
  state.path = import.meta.dirname
  const progress = await call('start')
  disk.bavail = 19
  await eventually(async () => (await call('wait', { phase: 'carrier' })).phase === 'failed')
  assert.equal((await call('end', { pullError: 'cancelled' })).failure?.code, 'NO_SPACE')
  assert.equal(pulls(progress), false)
})
