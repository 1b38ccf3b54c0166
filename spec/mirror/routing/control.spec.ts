import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { hasCandidates, type LookupQuery } from '../../../lib/base/core/lookup.ts'
import type { TagRules } from '../../../lib/base/core/settings.ts'
import {
  fakeCatalog,
  fakeDigest,
  fakeMember,
  fakeMembership,
  recordingLog,
  recordingMetrics,
} from '../../support/fake-cluster.ts'
import { testControl } from '../../support/registry-control.ts'
import { testSelector } from '../../support/source-selector.ts'

const self = fakeMember('self', { self: true })
const alive = fakeMember('node-a')
const dead = fakeMember('node-b', { state: 'dead' })
const here = fakeDigest('here')
const there = fakeDigest('there')
const lost = fakeDigest('lost')

function setUp(
  inQuarantine: readonly string[] = [],
  tagRules?: (registry: string) => TagRules,
  isListing = false,
  mirrors = { names: ['docker.io', 'quay.io'], wildcard: false },
) {
  const condemned: string[] = []
  const membership = fakeMembership([self, alive, dead])
  const log = recordingLog()
  const metrics = recordingMetrics()
  const missing: string[] = []
  const catalog = fakeCatalog({
    registries: ['docker.io', 'quay.io'],
    tags: {
      'docker.io/library/one:1': { state: 'agreed', digest: there, holders: 1 },
      'docker.io/library/two:2': {
        state: 'disputed',
        sides: [
          { digest: here, holders: 1 },
          { digest: there, holders: 1 },
        ],
      },
      'docker.io/both/both:1': { state: 'agreed', digest: here, holders: 1 },
      'quay.io/both/both:1': { state: 'agreed', digest: here, holders: 1 },
    },
    holders: {
      [`docker.io ${here}`]: [self, alive],
      [`docker.io ${there}`]: [alive, dead],
      [`docker.io ${lost}`]: [dead],
    },
  })
  const control = testControl({
    catalog,
    membership,
    mirrors: () => mirrors,
    ...(tagRules === undefined ? {} : { tagRules }),
    selector: testSelector({
      catalog,
      membership,
      quarantine: { has: (peerId) => inQuarantine.includes(peerId) },
    }),
    quarantine: {
      markCorrupt: (peerId, { evidence }) => void condemned.push(`${peerId} ${evidence}`),
    },
    log,
    metrics,
    onMissing: (digest) => void missing.push(digest),
    isListing: () => isListing,
  })
  return { control, membership, log, metrics, missing, condemned }
}

const byDigest = (
  digest: typeof here,
  registry: string | undefined = 'docker.io',
  from: LookupQuery['from'] = 'containerd',
): LookupQuery => ({
  registry,
  target: { kind: 'digest', repository: 'library/one', digest },
  from,
})
const byTag = (repository: string, tag: string, registry: string | undefined = 'docker.io'): LookupQuery => ({
  registry,
  target: { kind: 'tag', repository, tag },
  from: 'containerd',
})

describe('registry control', () => {
  it('offers live holders as candidates and excludes dead ones', async () => {
    const answer = await setUp().control.lookup(byDigest(there))
    assert.ok(hasCandidates(answer))
    assert.equal(answer.source, 'holders')
    assert.deepEqual(
      answer.candidates.map((candidate) => candidate.peer.name),
      ['node-a'],
    )
  })

  it('finds the digest of a tag on which the nodes agree', async () => {
    const answer = await setUp().control.lookup(byTag('library/one', '1'))
    assert.ok(hasCandidates(answer))
    assert.equal(answer.digest, there)
  })

  it('treats aliases of Docker Hub as docker.io', async () => {
    const answer = await setUp().control.lookup(byDigest(there, 'registry-1.docker.io'))
    assert.ok(hasCandidates(answer))
  })

  const misses: readonly [string, LookupQuery, string][] = [
    ['only dead nodes hold it', byDigest(lost), 'no-holder'],
    ['the registry is not mirrored', byDigest(here, 'ghcr.io'), 'not-mirrored'],
    ['the tag is unknown', byTag('library/one', '9'), 'unknown-tag'],
    ['the tag is latest', byTag('library/one', 'latest'), 'excluded'],
    ['the nodes disagree on the tag', byTag('library/two', '2'), 'tag-disputed'],
    [
      'two registries know the repository',
      { ...byTag('both/both', '1'), registry: undefined },
      'ambiguous-registry',
    ],
    ['no registry knows the repository', { ...byTag('none/none', '1'), registry: undefined }, 'no-registry'],
    ['a peer requests content that is not local', byDigest(there, 'docker.io', 'peer'), 'not-local'],
  ]
  it('reports still-listing to a peer for unknown content during the initial store listing', async () => {
    const { control } = setUp([], undefined, true)
    const answer = await control.lookup(byDigest(there, 'docker.io', 'peer'))
    assert.equal(!answer.found && answer.miss, 'still-listing')
    assert.ok((await control.lookup(byDigest(here, 'docker.io', 'peer'))).found)
  })

  for (const [when, query, expected] of misses) {
    it(`reports ${expected} when ${when}`, async () => {
      const answer = await setUp().control.lookup(query)
      assert.ok(!answer.found)
      assert.equal(answer.miss, expected)
      assert.match(answer.detail, /\S/)
    })
  }

  it('resolves a tag by its K3s-rewritten name, and by its original name for a Starling command', async () => {
    const rewritten = (asked: string) => (asked.startsWith('hub/') ? [asked.slice(4)] : [])
    const { control } = setUp([], () => ({ resolve: true, disputed: 'refuse', originals: rewritten }))
    const answers = [
      await control.lookup(byTag('hub/library/one', '1')),
      await control.lookup(byTag('library/one', '1')),
      await control.lookup({ ...byTag('library/one', '1'), from: 'starling' }),
    ]
    assert.deepEqual(
      answers.map(({ found }) => found),
      [true, false, true],
    )
  })

  it('resolves a tied tag deterministically under the majority rule, and warns', async () => {
    const { control, log, metrics } = setUp([], () => ({ resolve: true, disputed: 'majority' }))
    const answer = await control.lookup(byTag('library/two', '2'))
    assert.ok(hasCandidates(answer))
    assert.equal(answer.digest, [here, there].sort()[0])
    assert.equal(metrics.counts.get('starling_disputed_tags_answered_total'), 1)
    const warning = log.lines.find((line) => /disagree on a tag/.test(line.message))
    assert.equal(warning?.level, 'warn')
    assert.match(JSON.stringify(warning?.fields), new RegExp(`${here}.* on 1.*${there}.* on 1`))
  })

  it('resolves only digests for a registry with tag resolution disabled', async () => {
    const { control } = setUp([], (registry) => ({ resolve: registry !== 'docker.io', disputed: 'majority' }))
    for (const [repository, tag] of [
      ['library/one', '1'],
      ['library/two', '2'],
    ] as const) {
      const answer = await control.lookup(byTag(repository, tag))
      assert.ok(!answer.found)
      assert.deepEqual([answer.miss, /resolveTags is off/.test(answer.detail)], ['excluded', true])
    }
    assert.ok((await control.lookup(byDigest(there))).found)
    const other = await control.lookup(byTag('both/both', '1', 'quay.io'))
    assert.equal(other.found ? '' : other.miss, 'no-holder')
  })

  for (const [names, wildcard, expected] of [
    [['docker.io'], false, there],
    [['docker.io', 'quay.io'], false, 'ambiguous-registry'],
    [['docker.io'], true, 'ambiguous-registry'],
  ] as const) {
    it(`resolves a tag without ns only if one registry is mirrored: ${names}${wildcard ? ',*' : ''}`, async () => {
      const { control } = setUp([], undefined, false, { names: [...names], wildcard })
      const answer = await control.lookup({ ...byTag('library/one', '1'), registry: undefined })
      assert.equal(answer.found ? answer.digest : answer.miss, expected)
    })
  }

  it('infers the registry from the repository for a digest without ns', async () => {
    const answer = await setUp().control.lookup({ ...byDigest(there), registry: undefined })
    assert.ok(hasCandidates(answer))
    assert.equal(answer.registry, 'docker.io')
  })

  it('serves peers local content without candidates, so requests never loop', async () => {
    const answer = await setUp().control.lookup(byDigest(here, 'docker.io', 'peer'))
    assert.ok(hasCandidates(answer))
    assert.deepEqual([answer.source, answer.candidates], ['store', []])
  })

  it('turns a refused connection into a hint for membership', () => {
    const { control, membership } = setUp()
    const report = { peerId: alive.record.peerId, bytes: 0, durationMs: 1 }
    control.transferred({ ...report, outcome: 'unreachable' })
    control.transferred({ ...report, outcome: 'stalled' })
    control.transferred({ ...report, outcome: 'cancelled' })
    assert.deepEqual(membership.hints, ['node-a refused', 'node-a stalled'])
  })

  it('logs the name of a peer that sent corrupt data', () => {
    const { control, log } = setUp()
    const outcome = 'wrong-bytes'
    control.transferred({ peerId: alive.record.peerId, outcome, bytes: 9, durationMs: 1 })
    assert.ok(
      log.lines.some((line) => line.level === 'error' && JSON.stringify(line.fields).includes('node-a')),
    )
  })

  it('excludes a quarantined peer, and reports that as the reason for a miss', async () => {
    const answer = await setUp([alive.record.peerId]).control.lookup(byDigest(there))
    assert.ok(!answer.found)
    assert.equal(answer.miss, 'no-holder')
    assert.match(answer.detail, /in quarantine/)
  })

  it('quarantines a peer only on evidence', () => {
    const { control, condemned } = setUp()
    const { peerId } = alive.record
    const report = { peerId, bytes: 0, durationMs: 1 }
    control.transferred({ ...report, outcome: 'disputed' })
    control.transferred({ ...report, outcome: 'broken' })
    assert.deepEqual(condemned, [])
    control.transferred({ ...report, outcome: 'wrong-bytes', wrong: { digest: there, evidence: 'copy' } })
    assert.deepEqual(condemned, [`${peerId} copy`])
  })

  it('logs and counts each request once', () => {
    const { control, log, metrics } = setUp()
    control.requested({
      method: 'GET',
      path: '/v2/library/one/blobs/x',
      registry: 'docker.io',
      status: 200,
      source: 'peer',
      reason: 'from node-a',
      reasonCode: 'peer',
      peers: ['node-a'],
      bytes: 10,
      durationMs: 1.234,
      startedAtMs: 0,
      incomplete: false,
      from: 'containerd',
      client: 'self',
    })
    assert.equal(log.lines.length, 1)
    assert.equal(
      metrics.counts.get('starling_requests_total method=GET status=200 source=peer from=client'),
      1,
    )
  })

  it('reports an advertised blob that cannot be opened as missing', () => {
    const { control, missing } = setUp()
    control.missing(here)
    assert.deepEqual(missing, [here])
  })
})
