import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, describe, it } from 'node:test'
import fc from 'fast-check'
import { StarlingError } from '../../lib/core/errors.ts'
import { FieldWriter } from '../../lib/core/wire.ts'
import { Evidence } from '../../lib/upstream/evidence.ts'
import { decodeQuery, decodeReport, encodeQuery, encodeReport } from '../../lib/upstream/messages.ts'
import { OpenRepositories } from '../../lib/upstream/open-repositories.ts'
import type { AnonymousProbeResult } from '../../lib/upstream/registry-client.ts'
import { probeWaitMs } from '../../lib/upstream/upstream-reach.ts'
import { eventually } from '../support/eventually.ts'
import { fakeCatalog, fakeDigest, recordingLog } from '../support/fake-cluster.ts'
import { tempFolder } from '../support/temp-folder.ts'

const cleanup = new AsyncDisposableStack()
after(() => cleanup.disposeAsync())
const side = (name: string) => ({ digest: fakeDigest(name), holders: 1 })
const catalog = fakeCatalog({
  registries: ['a.io'],
  tags: {
    'a.io/app:1': { state: 'agreed', ...side('1') },
    'a.io/app:2': { state: 'agreed', ...side('2') },
    'a.io/app:both': { state: 'disputed', sides: [side('1'), side('2')] },
  },
})

function setUp(answer: AnonymousProbeResult) {
  const world = { answer, ms: 0, requests: 0, delay: Promise.resolve(), nodes: [] as OpenRepositories[] }
  async function start(options: { dir?: string; skewMs?: number } = {}) {
    const { dir = cleanup.use(await tempFolder('open')).path, skewMs = 0 } = options
    const log = recordingLog()
    const evidence = new Evidence(dir, log)
    await evidence.load()
    cleanup.defer(() => evidence.save())
    const node: OpenRepositories = new OpenRepositories({
      ...{ catalog, evidence, log },
      async ask() {
        world.requests++
        await world.delay
        return world.answer
      },
      hasResponded: () => world.answer !== 'unknown',
      askPeers: async (query) =>
        world.nodes
          .filter((peer) => peer !== node)
          .map((peer) => decodeReport(encodeReport(peer.report(decodeQuery(encodeQuery(query)))))),
      clock: { monotonicMs: () => world.ms, wallMs: () => world.ms + skewMs },
    })
    world.nodes.push(node)
    return { node, dir, evidence, isOpen: (tag = '1') => node.isOpen('a.io', 'app', tag) }
  }
  const later = (next: AnonymousProbeResult) => Object.assign(world, { answer: next, ms: world.ms + 61_000 })
  async function restartAlone({ evidence, dir }: { evidence: Evidence; dir: string }) {
    await evidence.save()
    world.nodes = []
    return start({ dir })
  }
  return { world, start, later, restartAlone }
}

describe('private: auto', () => {
  it('queries the registry once a minute, even for concurrent pulls', async () => {
    const { world, start, later } = setUp('given')
    const { isOpen } = await start()
    assert.deepEqual(await Promise.all([isOpen(), isOpen()]), [true, true])
    world.ms = 59_000
    assert.deepEqual([await isOpen(), world.requests], [true, 1])
    later('refused')
    assert.deepEqual([await isOpen(), world.requests], [false, 2])
  })

  it('does not keep a pull waiting for a slow registry, and uses the verdict as soon as it arrives', async (context) => {
    const { world, start } = setUp('given')
    const { node, isOpen } = await start()
    const response = Promise.withResolvers<void>()
    world.delay = response.promise
    context.mock.timers.enable({ apis: ['setTimeout'] })
    const first = isOpen()
    context.mock.timers.tick(probeWaitMs)
    context.mock.timers.reset()
    assert.equal(await first, false)
    response.resolve()
    await eventually(() => node.unverified().length === 0)
    assert.deepEqual([await isOpen(), world.requests], [true, 1])
  })

  it('opens nothing while the hosts are unknown, whatever the earlier evidence', async () => {
    const { start, later } = setUp('given')
    const { node, isOpen } = await start()
    await isOpen()
    later('hosts-unknown')
    assert.deepEqual(
      [await isOpen(), node.isKnownOpen('a.io', 'app', '1'), node.unverified()],
      [false, false, []],
    )
    later('given')
    assert.deepEqual([await isOpen(), node.isKnownOpen('a.io', 'app', '1')], [true, true])
  })

  it('leaves a pull to the registry after an inconclusive response, and keeps the earlier verdict', async () => {
    const { start, later } = setUp('given')
    const { isOpen } = await start()
    await isOpen()
    later('inconclusive')
    assert.equal(await isOpen(), false)
    later('unknown')
    assert.equal(await isOpen(), true)
  })

  it('treats images of an unreachable registry as private, and reports it until the registry responds', async () => {
    const { start, later } = setUp('unknown')
    const { node, isOpen } = await start()
    assert.deepEqual([await isOpen(), node.unverified()], [false, ['a.io']])
    later('given')
    assert.deepEqual([await isOpen(), node.unverified()], [true, []])
  })

  it('stops reporting a registry within a minute of its return, even without a pull', async () => {
    const { world, start, later } = setUp('unknown')
    const { node, isOpen } = await start()
    await isOpen()
    await node.recheckUnverified()
    assert.deepEqual([node.unverified(), world.requests], [['a.io'], 1])
    later('given')
    await node.recheckUnverified()
    assert.deepEqual(node.unverified(), [])
  })

  it('keeps a public repository open during an outage, on new and restarted nodes', async () => {
    const { start, later, restartAlone } = setUp('given')
    await (await start()).isOpen()
    later('unknown')
    const joined = await start()
    assert.equal(await joined.isOpen(), true)
    assert.equal(await (await restartAlone(joined)).isOpen(), true)
  })

  for (const refusal of ['refused', 'missing'] as const) {
    it(`prefers a newer "${refusal}" to an older public verdict, despite clock skew`, async () => {
      const { start, later } = setUp('given')
      const [stale, informed] = [await start({ skewMs: 300_000 }), await start()]
      await stale.isOpen()
      later(refusal)
      assert.equal(await informed.isOpen(), false)
      later('unknown')
      for (const { isOpen } of [await start(), informed, stale]) assert.equal(await isOpen(), false)
    })
  }

  it('does not let one public tag vouch for another while the registry responds', async () => {
    const { world, start } = setUp('given')
    const { isOpen } = await start()
    assert.equal(await isOpen('1'), true)
    world.answer = 'refused'
    assert.deepEqual([await isOpen('2'), await isOpen('1')], [false, false])
  })

  it('uses a stored verdict of an earlier release only until its registry responds', async () => {
    const { start, later } = setUp('unknown')
    const dir = cleanup.use(await tempFolder('open')).path
    await writeFile(
      join(dir, 'public-images'),
      '{"version":1,"verdicts":[["a.io/app",true,0]],"imported":[]}',
    )
    const { node, isOpen } = await start({ dir })
    assert.deepEqual([await isOpen(), node.isKnownOpen('a.io', 'app', undefined)], [true, true])
    later('given')
    await node.isOpen('a.io', 'another', '1')
    assert.equal(node.isKnownOpen('a.io', 'app', undefined), false)
    assert.deepEqual([await isOpen(), node.isKnownOpen('a.io', 'app', undefined)], [true, true])
  })

  it('prefers a verified refusal to a newer "public" from an earlier release', async () => {
    const { world, start, later } = setUp('refused')
    const [old, informed] = [await start(), await start()]
    await informed.isOpen()
    later('unknown')
    old.evidence.setVerdict('a.io', 'app', { isPublic: true, isVerified: false, atMs: world.ms })
    for (const { isOpen } of [informed, await start()]) assert.equal(await isOpen(), false)
  })

  it('reads a verdict that version 0.2 reports as unverified', () => {
    const report = decodeReport(new FieldWriter().bool(3, true).bool(4, true).uint(5, 7).finishVersioned())
    assert.deepEqual(report.verdict, { isPublic: true, isVerified: false, ageMs: 7 })
  })

  it('keeps the verdict after a pull of a mistyped tag', async () => {
    const { start, later } = setUp('given')
    const { isOpen } = await start()
    await isOpen()
    later('missing')
    assert.equal(await isOpen('typo'), false)
    later('unknown')
    assert.equal(await isOpen(), true)
  })

  it('opens only the imported images of a repository, even after the importing node has left', async () => {
    const { start, restartAlone } = setUp('unknown')
    const [importer, other] = [await start(), await start()]
    importer.evidence.addImported('a.io', fakeDigest('1'))
    assert.deepEqual(await Promise.all(['1', '2', 'both'].map(other.isOpen)), [true, false, false])
    assert.deepEqual(other.node.absent(), ['a.io'])
    assert.deepEqual(
      ['1', '2'].map((name) => importer.node.isOpenImport('a.io', fakeDigest(name))),
      [true, false],
    )
    assert.equal(await (await restartAlone(other)).isOpen(), true)
  })

  it('keeps an imported image private if a peer has ever reached its registry', async () => {
    const { start } = setUp('unknown')
    const dir = cleanup.use(await tempFolder('open')).path
    await writeFile(join(dir, 'registries'), '{"version":1,"registries":["a.io"]}\n')
    await writeFile(join(dir, 'public-images'), 'damaged')
    await start({ dir })
    const { evidence, isOpen } = await start()
    evidence.addImported('a.io', fakeDigest('1'))
    assert.equal(await isOpen(), false)
  })

  it('opens a registry only while containerd has no upstream endpoint for it', async () => {
    const { start, later } = setUp('no-upstream')
    const { node, isOpen } = await start()
    assert.equal(await isOpen(), true)
    later('unknown')
    assert.deepEqual([await isOpen(), node.isKnownOpen('a.io', 'app', undefined)], [false, false])
  })

  it('looks up an unknown repository in the background', async () => {
    const { node } = await setUp('given').start()
    assert.equal(node.isKnownOpen('a.io', 'app', '1'), false)
    await eventually(() => node.isKnownOpen('a.io', 'app', '1'))
  })

  it('reads the messages of version 0.1', () => {
    const query = decodeQuery(new FieldWriter().string(1, 'a.io').finishVersioned())
    assert.deepEqual(query, { registry: 'a.io', repository: '', digest: undefined })
    const report = decodeReport(new FieldWriter().bool(1, true).finishVersioned())
    assert.deepEqual(report, { wasReached: true, isImported: false, verdict: undefined })
  })

  it('decodes arbitrary bytes or rejects them with a coded error', () => {
    const header = new FieldWriter().finishVersioned()
    const property = fc.property(fc.uint8Array({ max: 48 }), fc.boolean(), (bytes, isQuery) => {
      const decode = isQuery ? decodeQuery : decodeReport
      try {
        decode(Buffer.concat([header, bytes]))
      } catch (error) {
        assert.ok(error instanceof StarlingError)
      }
    })
    fc.assert(property, { seed: 1, numRuns: 1_000 })
  })
})
