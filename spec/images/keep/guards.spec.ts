import assert from 'node:assert/strict'
import { it } from 'node:test'
import { diskLimits } from '../../../lib/base/core/disk-space.ts'
import { type KeptCopy, keptName } from '../../../lib/base/core/kept-image.ts'
import type { PeerId } from '../../../lib/base/core/peer-id.ts'
import { Keeper } from '../../../lib/images/keep/keeper.ts'
import type { KeepCluster } from '../../../lib/images/keep/plan/cluster.ts'
import { awayMs, firstMemory, nextMemory } from '../../../lib/images/keep/plan/memory.ts'
import type { KeepResponse } from '../../../lib/images/keep/plan/placement.ts'
import { admit, excess, type Space } from '../../../lib/images/keep/plan/space.ts'
import {
  lesserThan,
  releaseOrder,
  type SizedCopy,
  type Standing,
} from '../../../lib/images/keep/plan/value.ts'
import { ReleaseConsent } from '../../../lib/images/keep/releases.ts'
import { fakeDigest, recordingLog } from '../../support/fake-cluster.ts'
import { keptCopy } from '../../support/fixtures.ts'
import { quietPorts } from '../../support/store-testing.ts'

const [a, b, c] = ['a', 'b', 'c'] as [PeerId, PeerId, PeerId]

function holding(name: string, standing: Partial<Standing> = {}, record: Partial<KeptCopy> = {}): SizedCopy {
  const digest = fakeDigest(name)
  const copy = keptCopy({ repository: name, digest, sinceMs: 0, lastUsedMs: 100, reason: 'use', ...record })
  return {
    copy,
    blobs: [{ digest, sizeBytes: 60 }],
    role: 'last',
    isRunning: false,
    isUnsure: false,
    ...standing,
  }
}

const spaceAt = (percent: number, more: Partial<Space> = {}): Space => ({
  disk: { sizeBytes: 1000, freeBytes: 1000 - 10 * percent },
  limits: diskLimits(),
  budgetBytes: { use: 100, rule: 50 },
  fixed: new Set(),
  collectable: new Map(),
  isStored: () => true,
  hasKubelet: true,
  isUseKnown: true,
  maxCopies: 100,
  marginMs: 10,
  ...more,
})

it('copies go in the order of their value, and each can displace only those before it', () => {
  const order = [
    holding('surplus', { role: 'surplus', isRunning: true }, { reason: 'rule' }),
    holding('idle second', { role: 'second' }, { lastUsedMs: 900 }),
    holding('rolled back', {}, { repository: 'app', sinceMs: 9, lastUsedMs: 50 }),
    holding('older build', {}, { repository: 'app', sinceMs: 1 }),
    holding('least recent', {}, { lastUsedMs: 20 }),
    holding('newest build', {}, { repository: 'app', sinceMs: 2 }),
    holding('running second', { role: 'second', isRunning: true }),
    holding('running last', { isRunning: true }),
    holding('rule', { role: 'second' }, { reason: 'rule' }),
  ]
  for (const given of [order, order.toReversed()]) assert.deepEqual(releaseOrder(given, 10), order)
  for (const [at, one] of order.entries())
    assert.deepEqual(lesserThan(one, order.toSpliced(at, 1), 10), order.slice(0, at))
})

it('a last copy is displaced only on known facts', () => {
  for (const [held, added, space, expected] of [
    [{}, {}, {}, 1],
    [{ isUnsure: true }, {}, {}, undefined],
    [{}, { isUnsure: true }, {}, undefined],
    [{}, {}, { isUseKnown: false }, undefined],
    [{ role: 'second', isUnsure: true }, { isUnsure: true }, {}, 1],
  ] as const)
    assert.equal(
      admit(holding('new', { isRunning: true, ...added }), [holding('old', held)], spaceAt(50, space))
        ?.length,
      expected,
    )
})

it('a release is urgent only before an eviction, or on a critical disk', () => {
  for (const [percent, space, reason, expected] of [
    [81, {}, 'use', []],
    [83, {}, 'use', ['pressed']],
    [86, {}, 'use', ['urgent']],
    [86, { hasKubelet: false }, 'use', ['pressed']],
    [89, { isUseKnown: false }, 'use', []],
    [91, { isUseKnown: false }, 'use', ['urgent']],
    [99, { disk: undefined }, 'use', []],
    [50, {}, 'rule', ['overBudget']],
  ] as const) {
    const found = Object.entries(excess([holding('app', {}, { reason })], spaceAt(percent, space)))
    assert.deepEqual(
      found.flatMap(([kind, copies]) => copies.map(() => kind)),
      expected,
      `at ${percent} %`,
    )
  }
})

it("a pull's only source stays on a full disk, and the other copies go", () => {
  const [source, other] = [{ ...holding('source'), isPulled: true }, holding('other')]
  const urgentAt = (percent: number) => new Set(excess([source, other], spaceAt(percent)).urgent)
  assert.deepEqual([urgentAt(95), urgentAt(99.5)], [new Set([other]), new Set([other])])
})

it('a pull protects a last copy from displacement, but not a second one from a full disk', () => {
  const pulled = (role: Standing['role']) => ({ ...holding('source', { role }), isPulled: true })
  assert.equal(admit(holding('new', { isRunning: true }), [pulled('last')], spaceAt(50)), undefined)
  assert.deepEqual(excess([pulled('second')], spaceAt(95)).urgent, [pulled('second')])
})

it('a copy stays on a full disk if its release would free nothing', () => {
  const fixed = new Set([fakeDigest('app')])
  assert.deepEqual(Object.values(excess([holding('app')], spaceAt(95, { fixed }))).flat(), [])
})

it('a missing mark is a fact only if its node reports, and only a new image has a known history', () => {
  const [started, now] = [
    { nowMs: 0, wallMs: 1000 },
    { nowMs: 0, wallMs: 100_000 },
  ]
  const first = (sinceMs: number) => firstMemory(keptCopy({ sinceMs }), started, now)
  assert.deepEqual(
    [0, 2000, 99_000].map((sinceMs) => first(sinceMs).unsureUntilMs),
    [awayMs, awayMs, -Infinity],
  )
  const before = { ...first(99_000), keepers: [a], runners: [a] }
  for (const [marked, reporters, expected] of [
    [[], [], awayMs],
    [[], [a], -Infinity],
    [[a], [], -Infinity],
  ] as const) {
    const next = nextMemory(before, { keepers: marked, runners: marked, reporters: new Set(reporters) }, 0)
    assert.deepEqual([next.absentUntilMs, next.mayRunUntilMs], [expected, expected])
    assert.equal(next.unsureUntilMs, marked.length === 0 ? awayMs : -Infinity)
  }
})

it('a keeper never both releases its copy and promises it to a peer', async () => {
  const copy = keptCopy({})
  for (const [meanwhile, stays] of [
    [a, false],
    [c, true],
  ] as const) {
    const response = Promise.withResolvers<KeepResponse>()
    const cluster = { self: { peerId: b }, marked: () => [{ node: { peerId: a } }] } as unknown as KeepCluster
    const consent = new ReleaseConsent({ cluster: () => cluster, confirm: () => response.promise })
    const asking = consent.ask([copy])
    assert.equal(consent.promise(keptName(copy), meanwhile, b), stays)
    response.resolve('accepted')
    assert.deepEqual([await asking, consent.promise(keptName(copy), c, b)], [stays ? [copy] : [], stays])
  }
})

it('a keeper promises no copy that is damaged or being released', async () => {
  const [intact, damaged] = [holding('intact').copy, holding('damaged').copy]
  const promised: boolean[] = []
  const options = {
    ...quietPorts(),
    log: recordingLog(),
    isDamaged: (copy: KeptCopy) => copy === damaged,
    release: async () => promised.push(keeper.promise(intact, a, b)),
  }
  const planner = { cluster: () => undefined, onChange() {} }
  const keeper: Keeper = new Keeper(options as never, planner as never)
  promised.push(keeper.promise(intact, a, b), keeper.promise(damaged, a, b))
  await keeper.release([intact], [])
  assert.deepEqual(promised, [true, false, false])
})

it('a keeper releases a surplus copy only after another keeper has confirmed its own', async () => {
  const [confirmed, unconfirmed] = [holding('confirmed').copy, holding('unconfirmed').copy]
  const released: KeptCopy[] = []
  const options = { log: recordingLog(), release: async (copies: KeptCopy[]) => released.push(...copies) }
  const planner = {
    cluster: () => ({ self: { peerId: b }, marked: () => [{ node: { peerId: a } }] }),
    confirm: async (_: unknown, copy: KeptCopy) => (copy === confirmed ? 'accepted' : 'declined'),
    onChange() {},
  }
  await new Keeper(options as never, planner as never).release([], [confirmed, unconfirmed])
  assert.deepEqual(released, [confirmed])
})
