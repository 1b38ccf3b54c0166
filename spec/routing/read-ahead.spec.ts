import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import type { LookupQuery } from '../../lib/core/lookup.ts'
import { SpoolState } from '../../lib/core/spool.ts'
import { ReadAhead } from '../../lib/routing/read-ahead.ts'
import { systemClock } from '../../lib/system/clock.ts'
import { eventually } from '../support/eventually.ts'
import { fakeCatalog, fakeDigest, fakeMembership, recordingMetrics } from '../support/fake-cluster.ts'
import { noFlights, testControl } from '../support/registry-control.ts'
import { testJudge } from '../support/source-judge.ts'

const registry = 'registry.test'
const repository = 'team/app'
const [digest, foreign] = [fakeDigest('layer'), fakeDigest('layer of another pull')]
const sizeBytes = 8 * 2 ** 20
const containerd = { fromPeer: false, claim: { lost: [], canRequeue: true } }

/** A node that has begun to read ahead for a private image. */
async function start(t: TestContext, hasSpace = true) {
  const seen = { expected: [] as string[], openFiles: 0 }
  const catalog = {
    ...fakeCatalog({ registries: [registry] }),
    expect: (_: string, one: string) => void seen.expected.push(one),
  }
  const judge = testJudge({ catalog })
  const list = async () => [digest, foreign].map((one) => ({ digest: one, sizeBytes, reachedBytes: 0 }))
  const readAhead = new ReadAhead({
    sources: judge.sources,
    flights: () => ({ list, serves: () => true, abandon() {} }),
    hasLocal: () => false,
    nameOf: () => undefined,
    maxBytes: () => 2 ** 30,
    readManifest: async () => ({ mediaType: '', children: [digest], childSizes: [sizeBytes] }),
    async createFile() {
      if (!hasSpace) return undefined
      seen.openFiles++
      return { path: '', close: () => void seen.openFiles-- }
    },
    clock: systemClock,
    metrics: recordingMetrics(),
  })
  t.after(() => readAhead.spools.stop())
  const control = testControl({
    catalog,
    judge,
    readAhead,
    membership: fakeMembership([]),
    mirrors: () => ({ names: [registry], wildcard: false }),
    privateRule: () => () => true,
    flights: { ...noFlights, serves: () => true },
  })
  async function lookup(query: Omit<LookupQuery, 'registry' | 'target'>, name = repository, of = digest) {
    const answer = await control.lookup({
      ...query,
      registry,
      target: { kind: 'digest', repository: name, digest: of },
    })
    return answer.found ? answer.flight : answer.miss
  }
  await lookup({ fromPeer: false, claim: { lost: [], isManifest: true } }, repository, fakeDigest('manifest'))
  const plan = () => control.readAhead({ registry, repository, digest })
  const spools = (await plan()).map((spool) => Object.assign(new SpoolState(spool), { end: sizeBytes / 2 }))
  return { spools, lookup, plan, seen, readAhead }
}

test("only the layers of the pull's own manifest are read ahead", async (t) => {
  const { spools } = await start(t)
  assert.deepEqual(
    spools.map(({ spool }) => spool.digest),
    [digest],
  )
})

test('a private spool is served only under its own repository, and not to an unauthenticated client', async (t) => {
  const { lookup } = await start(t)
  assert.equal(await lookup({ fromPeer: true }), 'spool')
  assert.equal(await lookup({ fromPeer: true }, 'other/app'), 'not-local')
  assert.equal(await lookup({ fromPeer: true, anonymous: true }), 'private')
  assert.equal(await lookup({ ...containerd, anonymous: true }), 'private')
  assert.equal(await lookup(containerd), 'spool')
  assert.equal(await lookup(containerd, 'other/app'), 'no-holder')
})

test("a read-ahead does not make its repository the owner of containerd's download", async (t) => {
  const { lookup, seen } = await start(t)
  await lookup({ fromPeer: false, claim: { lost: [], isSpooled: true } })
  assert.deepEqual(seen.expected, [fakeDigest('manifest')])
})

test('containerd waits for an empty spool only if the blob has a holder, whose data may be arriving', async (t) => {
  const { spools, readAhead, lookup, seen } = await start(t)
  for (const state of spools) state.end = 0
  const query = { ...containerd, registry, target: { kind: 'digest', repository, digest } } as const
  const held = { found: true, registry, digest, local: false, candidates: [], holders: 1 } as const
  const answer = await readAhead.route(query, held, async () => held)
  assert.deepEqual([answer.found && answer.flight, seen.openFiles], ['spool', 1])
  assert.deepEqual([await lookup(containerd), seen.openFiles], ['no-holder', 0])
})

test('nothing is read ahead without disk space', async (t) => {
  assert.deepEqual((await start(t, false)).spools, [])
})

test('a spool whose writer has crashed is deleted, and its pull reads no further ahead', async (t) => {
  const { seen, plan } = await start(t)
  assert.equal(seen.openFiles, 1)
  await eventually(() => seen.openFiles === 0, { timeoutMs: 20_000 })
  assert.deepEqual(await plan(), [])
})
