import assert from 'node:assert/strict'
import { afterEach, beforeEach, describe, it } from 'node:test'
import { toCandidate } from '../../lib/base/core/candidate.ts'
import { foundIn, hasCandidates, type LookupQuery, type Miss } from '../../lib/base/core/lookup.ts'
import type { PeerId } from '../../lib/base/core/peer-id.ts'
import { joinFlight, type LookupFlights } from '../../lib/mirror/flights/lookup.ts'
import { createFlightsService, type FlightsService } from '../../lib/mirror/flights/service.ts'
import { Stewards } from '../../lib/mirror/flights/stewards.ts'
import { eventually } from '../support/eventually.ts'
import {
  fakeCatalog,
  fakeDigest,
  fakeMember,
  fakeMembership,
  recordingLog,
  recordingMetrics,
} from '../support/fake-cluster.ts'
import { noFlights, testControl } from '../support/registry-control.ts'
import { testSelector } from '../support/source-selector.ts'

const registry = 'docker.io'
const digest = fakeDigest('layer')
const key = { registry, digest }
const self = fakeMember('self', { self: true })
const parent = fakeMember('parent')
const dead = fakeMember('dead', { state: 'dead' })
const members = [self, parent, dead]
const memberOf = (peerId: PeerId) => members.find(({ record }) => record.peerId === peerId)
const selector = testSelector({ membership: fakeMembership(members) })

const query: LookupQuery = {
  registry,
  target: { kind: 'digest', repository: 'library/one', digest },
  from: 'containerd',
  claim: { lost: [] },
}
const blob = { ...key, repository: 'library/one' }
const claim = { lost: [] }
const unknown = { repository: 'library/one', lost: [], holders: [], hasNearHolder: false }
const nobody: Miss = { found: false, registry, miss: 'no-holder', detail: 'nobody has it' }

/** @param named the parent that the steward names */
function flying(named?: PeerId, serves = false) {
  const claims: (readonly PeerId[])[] = []
  return {
    claims,
    serves: () => serves,
    nodeCount: () => members.length,
    async holdersFor(_: unknown, { holders }: { holders: readonly PeerId[] }) {
      claims.push(holders)
      return named === undefined ? holders : [named]
    },
  }
}

/** The source or the miss of a lookup in a cluster without holders. */
async function lookUp(asked: LookupQuery, flights: Partial<LookupFlights>): Promise<string> {
  const answer = await testControl({
    catalog: fakeCatalog({ registries: [registry] }),
    membership: fakeMembership(members),
    mirrors: () => ({ names: [registry], wildcard: false }),
    flights: { ...noFlights, ...flights },
  }).lookup(asked)
  return answer.found ? answer.source : answer.miss
}

describe('the result of a lookup with flights', () => {
  it('is the parent that the steward assigns, if it is alive', async () => {
    const answer = await joinFlight(blob, claim, nobody, flying(parent.record.peerId), selector)
    assert.ok(hasCandidates(answer))
    assert.equal(answer.source, 'parent')
    assert.deepEqual(
      answer.candidates.map(({ peer }) => peer.name),
      ['parent'],
    )
    assert.equal(await joinFlight(blob, claim, nobody, flying(dead.record.peerId), selector), nobody)
  })

  it('is another parent if the steward names a lost one again, which this node cannot use', async () => {
    const verdicts = [dead, parent].map(({ record }) => [record.peerId])
    const flights = { ...flying(), holdersFor: async () => verdicts.shift() ?? [] }
    const again = { lost: [dead.record.peerId] }
    const answer = await joinFlight(blob, again, nobody, flights, selector)
    assert.deepEqual(hasCandidates(answer) && answer.candidates.map(({ peer }) => peer.name), ['parent'])
  })

  it('is a miss for a leader, with an explanation, and for a node that falls back to the registry', async () => {
    const leads = await joinFlight(blob, claim, nobody, flying(undefined, true), selector)
    assert.match(leads.found ? '' : leads.detail, /nobody has it; this node downloads it from the registry/)
    assert.equal(await joinFlight(blob, claim, nobody, flying(), selector), nobody)
  })

  it('offers a download in progress to a peer, without claiming the blob', async () => {
    const fromPeer = { ...query, from: 'peer' as const }
    const flights = flying(undefined, true)
    assert.equal(await lookUp(fromPeer, flights), 'download')
    assert.equal(await lookUp(fromPeer, flying()), 'not-local')
    assert.deepEqual(flights.claims, [])
  })

  it("begins a pull with containerd's HEAD request, but not with a peer's", async () => {
    const begun: unknown[] = []
    const flights = { ...flying(), beginPull: (image: unknown) => void begun.push(image) }
    const tag = {
      ...query,
      target: { kind: 'tag', repository: 'library/one', tag: '1' },
      head: true,
    } as const
    for (const asked of [query, { ...tag, from: 'peer' as const }, tag]) await lookUp(asked, flights)
    assert.deepEqual(begun, [{ registry, repository: 'library/one' }])
  })

  it('is unchanged for tags and size queries', async () => {
    const flights = flying(undefined, true)
    const { claim: _, ...size } = query
    const tag = { ...query, target: { kind: 'tag', repository: 'library/one', tag: '1' } } as const
    assert.deepEqual([await lookUp(size, flights), await lookUp(tag, flights)], ['no-holder', 'unknown-tag'])
    assert.deepEqual(flights.claims, [])
  })

  for (const [zone, source] of [
    ['', 'holders'],
    ['central', 'parent'],
  ] as const) {
    it(`is ${zone ? 'a local parent' : 'unchanged'} with four holders in ${zone ? 'another' : 'this'} zone`, async () => {
      const holders = ['a', 'b', 'c', 'd'].map((name) => fakeMember(name, { zone }))
      const peers = testSelector({ membership: fakeMembership([...members, ...holders]) })
      const many = foundIn('holders', key, holders.map(toCandidate))
      const answer = await joinFlight(blob, claim, many, flying(parent.record.peerId), peers)
      assert.ok(hasCandidates(answer))
      assert.deepEqual([answer.source, answer.candidates.length], [source, zone ? 1 : 4])
    })
  }
})

describe('flights of a node', () => {
  let service: FlightsService
  let enabled = true
  let isWithheld = false
  let isStalled = false
  let looks = 0
  /** Earlier attempts at a download are complete and corrupt, and containerd has discarded them. */
  let attempt = 0
  const metrics = recordingMetrics()

  beforeEach(async () => {
    enabled = true
    isWithheld = isStalled = false
    service = createFlightsService({
      self: self.record.peerId,
      members: () => [self],
      memberOf,
      registriesOf: () => [registry],
      isNamed: () => true,
      isEnabled: () => enabled,
      hasLocal: () => false,
      isWithheld: () => isWithheld,
      sources: selector,
      maxConcurrentUploads: () => 256,
      datagrams: { send: () => {}, onDatagram: () => {}, available: () => true },
      rpc: { request: async () => [], handle: () => {} },
      store: {
        reader: () => ({
          open: async () => undefined,
          openGrowing: async () => ({
            attemptMs: attempt,
            async look(this: { attemptMs: number }) {
              looks++
              return this.attemptMs === attempt
                ? { state: 'open', reachedBytes: 1, sizeBytes: 10 }
                : { state: 'gone', reachedBytes: 10, sizeBytes: 10 }
            },
            read: async (target) => target.length,
            close: async () => {},
          }),
          close: async () => {},
        }),
        status: () => ({ state: 'connected', problem: undefined }),
        pollStalled: () => isStalled,
      },
      clock: { monotonicMs: () => performance.now(), wallMs: () => Date.now() },
      log: recordingLog(),
      metrics,
    })
    await service.start()
  })
  afterEach(() => service.stop())

  it('make the first claimant the leader, and show the leader and the steward', async () => {
    assert.deepEqual(await service.holdersFor(key, unknown), [])
    assert.equal(service.serves(key), true)
    assert.deepEqual(
      service.views().map(({ role, leader, steward, savedBytes }) => [role, leader, steward, savedBytes]),
      [
        ['lead', 'self', 'self', 0],
        ['steward', 'self', 'self', 0],
      ],
    )
  })

  it('never serve or lead a blob whose local copy is corrupt', async () => {
    await service.holdersFor(key, unknown)
    assert.equal(service.serves(key), true)
    isWithheld = true
    assert.equal(service.serves(key), false)
    await service.holdersFor({ registry, digest: fakeDigest('other') }, unknown)
    assert.deepEqual(new Set(service.views().map((view) => view.digest)), new Set([digest]))
  })

  for (const [title, retry] of [
    ['claim', () => service.holdersFor(key, unknown)],
    ['trial', () => service.lead(blob)],
    ['waiting request', () => service.sendHeadersEarly({ ...key, isResume: false })],
  ] as const)
    it(`bar a leader whose corrupt download is first noticed by the next attempt's ${title}`, async () => {
      await service.holdersFor(key, unknown)
      attempt++
      await retry()
      await service.holdersFor({ registry, digest: fakeDigest('other') }, unknown)
      assert.deepEqual(service.views(), [])
    })

  it('claim nothing if all other nodes hold the blob', async () => {
    const holders = [parent.record.peerId]
    const known = { ...unknown, holders, hasNearHolder: true, sizeBytes: 2 ** 30 }
    const looksBefore = looks
    assert.deepEqual(await service.holdersFor(key, known), holders)
    assert.deepEqual([service.views(), looks], [[], looksBefore])
  })

  it('check containerd for a leader', async () => {
    await service.holdersFor(key, unknown)
    isStalled = true
    await eventually(() => !service.serves(key))
  })

  it('when disabled for a registry, use holders or upstream and serve no partial downloads', async () => {
    await service.holdersFor(key, unknown)
    enabled = false
    assert.equal(service.serves(key), false)
    const other = { registry, digest: fakeDigest('another') }
    assert.deepEqual(await service.holdersFor(other, unknown), [])
    const holders = [parent.record.peerId]
    assert.deepEqual(await service.holdersFor(other, { ...unknown, holders, hasNearHolder: true }), holders)
    assert.equal(service.views().filter(({ digest: of }) => of === other.digest).length, 0)
  })
})

describe('the stewards of a blob', () => {
  const suspect = fakeMember('suspect', { state: 'suspect' })
  const all = [self, parent, dead, suspect]
  const stewards = new Stewards({
    members: () => all,
    registriesOf: () => [registry],
    isNamed: () => true,
  })

  it('exclude dead members', () => {
    const seen = new Set<PeerId>()
    for (let index = 0; index < 50; index++) {
      const choices = stewards.of({ registry, digest: fakeDigest(`${index}`) })
      assert.equal(choices.length, 2)
      for (const peerId of choices) seen.add(peerId)
    }
    assert.deepEqual(seen, new Set([self, parent, suspect].map(({ record }) => record.peerId)))
  })
})
