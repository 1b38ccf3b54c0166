import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { AvoidCause, Candidate, ParentView, TransferProgress } from '../../../../lib/base/core/lookup.ts'
import type { PeerId } from '../../../../lib/base/core/peer-id.ts'
import { unknownParent } from '../../../../lib/mirror/flights/planner/role-health.ts'
import { PeerRecords } from '../../../../lib/mirror/routing/ranking/peer-records.ts'
import { Pull } from '../../../../lib/mirror/routing/ranking/pulls.ts'
import type { RateFacts } from '../../../../lib/mirror/routing/ranking/rate-facts.ts'
import type { Comparison } from '../../../../lib/mirror/routing/ranking/registry-comparison.ts'
import { decide, type Facts, type RuleName, rules } from '../../../../lib/mirror/routing/ranking/rules.ts'
import { fakeDigest, fakeMember, fakeMembership, recordingLog } from '../../../support/fake-cluster.ts'
import { testSelector } from '../../../support/source-selector.ts'

const [self, peer, other] = ['self', 'peer', 'other'] as [PeerId, PeerId, PeerId]
const nowMs = 10_000
const rate = 1000
const progress: TransferProgress = {
  registry: 'registry.test',
  repository: 'team/app',
  digest: fakeDigest('layer'),
  peerId: peer,
  offset: 10 * rate,
  sizeBytes: 100 * rate,
  bytes: rate / 2,
  waitedMs: 500,
  isParent: false,
  canFallBack: true,
  startOffset: 0,
  hasResponded: true,
}
const spooled = { ...progress, isSpooled: true }
const unanswered = { ...progress, hasResponded: false }
const parent: ParentView = { ...unknownParent, root: other }
const comparison: Comparison = {
  suspect: {
    peerId: peer,
    bytesPerSecond: rate,
    kind: 'link',
    uploadRate: rate,
    averageRate: 0,
    isReplacement: false,
  },
  requiredRate: 2 * rate,
  waitedMs: nowMs,
  remainingBytes: 90 * rate,
  pullRate: rate,
  pullBeganMs: 0,
  isInconclusive: false,
}
const healthy: RateFacts = {
  kind: 'link',
  faster: undefined,
  isSlowRelay: false,
  isLong: false,
  comparison: undefined,
}
const slow = { ...healthy, isLong: true, comparison }
const trial = {
  node: self,
  against: peer,
  bytesPerSecond: 9 * rate,
  isMeasured: true,
  endMs: nowMs,
  durationMs: 1000,
}

const bypassed = new Pull(progress, 0)
bypassed.bypassMirror(nowMs)

type Change = Partial<Facts> & { readonly prepare?: (peers: PeerRecords) => unknown }

const penalize =
  (peerId: PeerId, cause: AvoidCause, agoMs = 0) =>
  (peers: PeerRecords) =>
    peers.of(peerId).penalty.impose(cause, nowMs - agoMs)

/** The facts of a transfer that has run steadily for ten seconds, with a change. */
function factsWith({ prepare, ...change }: Change): Facts {
  const peers = new PeerRecords()
  const pull = new Pull(progress, 0)
  for (let atMs = 500; atMs <= nowMs; atMs += 500) pull.received(rate / 2, 500, atMs)
  peers.of(peer).loadAtMs = nowMs
  prepare?.(peers)
  return {
    progress,
    pull,
    self,
    nowMs,
    parent: undefined,
    timeoutMs: 2000,
    distanceMs: 0,
    isOverloaded: false,
    holders: () => [peer],
    known: { peers, zoneOf: () => undefined, peakRate: rate, remainingBytes: 90 * rate },
    rates: undefined,
    ownComparison: undefined,
    samples: [],
    lost: undefined,
    backTo: undefined,
    isMoved: false,
    blocksLead: false,
    isRoleEnded: false,
    isDead: false,
    isSilent: false,
    isFlowing: true,
    isMetered: false,
    isDiskBound: false,
    isReadAheadDue: () => false,
    candidateOf: (peerId) => ({ peer: { peerId } }) as Candidate,
    isMetadataLate: async () => false,
    canRegistryReplace: async () => true,
    canTryRegistry: async () => true,
    trialStep: async () => undefined,
    ...change,
  }
}

/** For each rule: facts that trigger it, its decision, and variations with their decisions. Without a decision, no rule may apply. */
const cases: Record<RuleName, [Change, string, ...[Change, string?][]]> = {
  'slow-disk': [{ isDiskBound: true, progress: spooled }, 'release reassigned', [{ progress }]],
  'lost-parent': [{ lost: 'unresponsive' }, 'leave unresponsive', [{ isMetered: true }]],
  'dead-peer': [
    { isDead: true, isSilent: true },
    'leave unresponsive',
    [{ parent }, 'leave unresponsive'],
    [{ isSilent: false }],
    [{ isMetered: true }],
  ],
  'ended-role': [
    { isRoleEnded: true },
    'release reassigned',
    [{ progress: unanswered, isSilent: true }, 'leave reassigned'],
    [{ progress: unanswered }],
    [{ progress: { ...progress, waitedMs: 0 } }],
  ],
  'late-metadata': [
    { progress: unanswered, isMetadataLate: async () => true },
    'release late-metadata',
    [{ progress }],
  ],
  'starved-node': [
    { pull: bypassed },
    'release cpu-starved',
    [{ canTryRegistry: async () => false }],
    [{ progress: { ...progress, canFallBack: false } }],
  ],
  'open-trial': [
    { trialStep: async () => 'truncate' },
    'release trial',
    [{ progress: spooled }, 'detach trial'],
    [{ trialStep: async () => 'requeue' }, 'requeue trial'],
  ],
  'proven-holder': [
    { parent, holders: () => [other], prepare: (peers) => peers.of(other).meter.add(99 * rate, 2000, nowMs) },
    'switch slower-than-peer to other',
    [{ prepare() {} }],
  ],
  'proven-slow': [
    { rates: slow, samples: [{ ...trial, isFaster: true }] },
    'leave slower-than-registry avoiding peer',
    [{ parent, samples: [{ ...trial, against: other, isFaster: true }] }, 'stay avoiding other'],
    [{ rates: healthy, isFlowing: false }, 'leave slower-than-registry avoiding peer'],
    [{ rates: undefined }, 'leave slower-than-registry avoiding peer'],
    [{ rates: healthy, isFlowing: false, progress: { ...progress, waitedMs: 0 } }],
    [{ rates: healthy }],
  ],
  'faster-registry': [
    { rates: slow, samples: [trial] },
    'leave slower-than-registry avoiding peer',
    [{ holders: () => [peer, other] }, 'switch slower-than-registry to other avoiding peer'],
    [{ canRegistryReplace: async () => false }, 'stay avoiding peer'],
  ],
  'faster-holder': [
    { rates: { ...healthy, faster: { to: other, isMeasured: true } } },
    'switch slower-than-peer to other avoiding peer',
    [{ parent }, 'switch slower-than-peer to other'],
    [{ candidateOf: () => undefined }],
  ],
  'slow-relay': [
    { rates: { ...healthy, isSlowRelay: true } },
    'leave slower-than-peer avoiding peer',
    [{ isMetered: true }],
  ],
  'avoided-peer': [
    { prepare: penalize(peer, 'unresponsive') },
    'leave unresponsive',
    [{ canRegistryReplace: async () => false }],
    [{ prepare: penalize(peer, 'failed') }],
  ],
  'avoided-root': [
    { parent, prepare: penalize(other, 'slower-than-registry', 500) },
    'leave source-avoided',
    [{ prepare: penalize(other, 'slower-than-registry') }],
  ],
  'next-parent': [{ parent, isMoved: true }, 'leave rebalanced', [{ parent: undefined }]],
  'idle-slot': [
    { blocksLead: true, progress: spooled },
    'detach slot-needed',
    [{ progress: { ...spooled, isAhead: true } }],
  ],
  'back-to-parent': [{ backTo: other }, 'switch slower-than-peer to other'],
  'untried-holder': [
    {
      rates: slow,
      pull: new Pull(progress, 0),
      holders: () => [other],
      canRegistryReplace: async () => false,
    },
    'switch slower-than-peer to other',
    [
      { canRegistryReplace: async () => true, canTryRegistry: async () => false },
      'switch slower-than-peer to other',
    ],
    [{ rates: healthy }],
  ],
  'outdated-load': [
    { rates: slow, prepare: (peers) => Object.assign(peers.of(peer), { loadAtMs: 0 }) },
    'ask-load',
    [{ rates: healthy }],
  ],
  'slow-source': [
    { rates: slow },
    'stay',
    [{ rates: healthy }],
    [{ rates: undefined, ownComparison: comparison }, 'stay'],
  ],
}

for (const [name, [trigger, summary, ...variations]] of Object.entries(cases)) {
  test(`${name} decides: ${summary}`, async () => {
    for (const [change, expected] of [[{}, summary] as const, ...variations]) {
      const { rule, decision, penalty } = await decide(factsWith({ ...trigger, ...change }))
      const words = [
        decision.action,
        'reason' in decision && decision.reason,
        'to' in decision && `to ${decision.to.peer.peerId}`,
        penalty && `avoiding ${penalty.peerId}`,
      ]
      assert.deepEqual([rule, words.filter(Boolean).join(' ')], [expected && name, expected ?? 'stay'])
    }
  })
}

/** For each reason: pairs of rules that can both apply, of which the first must decide. */
const precedence: Record<string, readonly (readonly [RuleName, RuleName, Change?])[]> = {
  'a local problem blames no peer': [
    ['slow-disk', 'faster-holder'],
    ['slow-disk', 'faster-registry'],
    ['ended-role', 'slow-relay'],
    ['starved-node', 'faster-registry'],
  ],
  'a transfer does not continue into a spool that is unusable': [['slow-disk', 'open-trial']],
  'a failed peer is replaced by another peer before the registry is used': [
    ['lost-parent', 'late-metadata'],
    ['lost-parent', 'open-trial'],
    ['dead-peer', 'late-metadata'],
    ['dead-peer', 'open-trial'],
  ],
  'a dead peer is not requested again': [['dead-peer', 'ended-role']],
  'a trial, for which the zone is waiting, gets its request': [
    ['open-trial', 'proven-holder'],
    ['open-trial', 'faster-holder'],
    ['open-trial', 'next-parent'],
    ['open-trial', 'slow-source'],
  ],
  'a measured holder costs no download': [
    ['proven-holder', 'proven-slow', { rates: { ...slow, kind: 'waiting' } }],
  ],
  "a trial's result is recorded even if another holder looks faster": [
    ['faster-registry', 'faster-holder', { rates: { ...slow, faster: { to: other, isMeasured: false } } }],
  ],
  'a known holder is preferred to a new claim': [
    [
      'faster-holder',
      'slow-relay',
      { rates: { ...healthy, isSlowRelay: true, faster: { to: other, isMeasured: true } } },
    ],
  ],
  'an avoided source is left, not merely rebalanced or detached': [
    ['avoided-peer', 'next-parent'],
    ['avoided-peer', 'idle-slot'],
    ['avoided-root', 'next-parent'],
    ['avoided-root', 'back-to-parent'],
  ],
  'a rule that stays never hides one that acts': [
    ['faster-registry', 'slow-source'],
    ['slow-relay', 'slow-source', { rates: { ...slow, isSlowRelay: true } }],
    ['next-parent', 'slow-source'],
    ['untried-holder', 'slow-source'],
    ['idle-slot', 'outdated-load'],
    ['back-to-parent', 'outdated-load'],
  ],
}

for (const [reason, pairs] of Object.entries(precedence)) {
  test(reason, async () => {
    for (const [first, second, change] of pairs) {
      const facts = factsWith({ ...cases[second][0], ...cases[first][0], ...change })
      assert.ok(await rules[second](facts), `${second} applies beside ${first}`)
      assert.equal((await decide(facts)).rule, first)
    }
  })
}

test('a transfer leaves a dead member, and the log names the rule', async () => {
  const dead = fakeMember('dead', { state: 'dead' })
  const log = recordingLog()
  const selector = testSelector({ membership: fakeMembership([dead]), log })
  const { action } = await selector.progressed(
    { ...progress, peerId: dead.record.peerId, bytes: 0 },
    { parent: unknownParent },
  )
  assert.equal(action, 'leave')
  assert.partialDeepStrictEqual(log.lines, [{ level: 'info', fields: { rule: 'dead-peer' } }])
})
