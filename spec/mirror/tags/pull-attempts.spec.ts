import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { TagCheck } from '../../../lib/base/core/tag-check.ts'
import { listingMs } from '../../../lib/mirror/access/rules/pulling-pods.ts'
import { PullAttempts } from '../../../lib/mirror/tags/pull-attempts.ts'
import { PullRecords } from '../../../lib/mirror/tags/pull-records.ts'
import { fc } from '../../support/fast-check.ts'
import { createNode, name, refused, secrets } from './kubelet-model.ts'

for (const listsPods of [false, true])
  describe(listsPods ? "with the node's pods" : 'by timing alone', () => {
    it("every pod with a valid secret gets the registry's build at once", () =>
      fc.assert(
        fc.property(
          fc.array(fc.tuple(fc.nat(60_000), fc.nat(6)), { minLength: 1, maxLength: 8 }),
          fc.integer({ min: 1, max: 12_000 }),
          async (starts, tryMs) => {
            const pods = starts
              .sort(([a], [b]) => a - b)
              .map(([atMs, count]) => ({ atMs, credentials: secrets(count, true) }))
            const results = await createNode({ listsPods, tryMs }).start(...pods)
            assert.deepEqual(new Set(results), new Set(['registry 0']))
          },
        ),
      ))

    it('pods that start together wait one back-off if the registry refuses everyone', async () => {
      for (const [count, refusedCount, tryMs] of [
        [1, 1, 10],
        [1, 5, 4_000],
        [4, 1, 100],
        [4, 3, 100],
      ] as const) {
        const pods = Array(count).fill({ atMs: 0, credentials: secrets(refusedCount) })
        assert.deepEqual(
          await createNode({ listsPods, tryMs }).start(...pods),
          Array(count).fill('cluster 1'),
        )
      }
    })

    it("a pod that starts during another's back-off, or after its retry, tries all of its secrets", async () => {
      for (const atMs of [1_000, 5_000, 8_000, 11_000, 30_000]) {
        const pods = [
          { atMs: 0, credentials: secrets(1) },
          { atMs, credentials: secrets(1, true) },
        ]
        assert.equal((await createNode({ listsPods }).start(...pods))[1], 'registry 0', `${atMs}`)
      }
    })

    it('a success ends the evidence of an earlier refusal', async () => {
      const { state, attempt, start } = createNode({ listsPods })
      for (const isAccepted of [false, false, false]) await attempt(isAccepted)
      state.nowMs = 5_000
      await attempt(true)
      assert.deepEqual(await start({ atMs: 20_000, credentials: secrets(1, true) }), ['registry 0'])
    })
  })

describe("the node's pods", () => {
  it("tell a new pod from another's retry", async () => {
    const pods = [
      { atMs: 0, credentials: secrets(2) },
      { atMs: 10_000, credentials: secrets(1, true) },
    ]
    assert.equal((await createNode({ listsPods: true }).start(...pods))[1], 'registry 0')
  })

  it('end the wait of pods whose attempts leave no pause', async () => {
    const pods = Array(20).fill({ atMs: 0, credentials: secrets(2) })
    const results = await createNode({ listsPods: true, tryMs: 300 }).start(...pods)
    assert.deepEqual(
      results.filter((result) => !/^cluster [01]$/.test(result)),
      [],
    )
  })

  it('do not block a retry if one of them waits for something else', async () => {
    const { state, start, factsOf } = createNode({ listsPods: true })
    state.others = [factsOf('stuck', 'other', false)]
    assert.deepEqual(await start({ atMs: 0, credentials: secrets(1) }), ['cluster 1'])
  })

  it("do not let a pod that has only waited inherit another's back-off", async () => {
    for (const pauseMs of [11_000, 200_000]) {
      const { state, attempt, factsOf } = createNode({ listsPods: true })
      const behindInitContainer = factsOf('late', 'other', false)
      state.others = [factsOf('deleted', 'team', false), behindInitContainer]
      for (const isAccepted of secrets(2)) await attempt(isAccepted)
      state.others = [behindInitContainer]
      state.nowMs += pauseMs
      assert.deepEqual([await attempt(false), await attempt(true)], [undefined, 'registry'])
    }
  })

  it('are requested once for all secrets of a pod if the API server hangs', async (t) => {
    t.mock.timers.enable({ apis: ['setTimeout'] })
    const listPods = t.mock.fn(() => {
      setImmediate(() => t.mock.timers.tick(listingMs))
      return new Promise<never>(() => {})
    })
    const clock = { monotonicMs: () => 0, wallMs: () => 0 }
    const attempts = new PullAttempts({
      records: new PullRecords(),
      originalOf: (_, asked) => asked,
      isLimited: () => false,
      isStillLimited: async () => false,
      isStandalone: async () => false,
      listPods,
      listRunning: async () => [],
      clock,
    })
    for (let secret = 0; secret < 4; secret++) assert.equal(await attempts.hasTriedAll(name), false)
    assert.equal(listPods.mock.callCount(), 1)
  })

  it('do not count a failure from before the refusal', async () => {
    const { state, attempt, factsOf } = createNode({ listsPods: true })
    state.others = [factsOf('old', 'other', true)]
    assert.deepEqual([await attempt(false), await attempt(true)], [undefined, 'registry'])
  })
})

describe('the check of the registry', () => {
  it("is shared by a pod's secrets, and repeated for the next pull", async () => {
    const { state, start } = createNode({ tryMs: 900 })
    await start({ atMs: 0, credentials: secrets(4, true) })
    assert.equal(state.checks, 1)
    await start({ atMs: 0, credentials: [true] })
    assert.equal(state.checks, 2)
  })

  it("stands for an outage's checks only while the pod has a later secret", async () => {
    const { state, attempts, factsOf } = createNode({ listsPods: true })
    const attempt = async (check: TagCheck) => {
      await attempts.observe(name, 'first', () => attempts.check(name, async () => check).then(() => missed))
      const isShared = await attempts.hasLaterSecret(name)
      await attempts.observe(name, 'second', () => attempts.hasTriedAll(name).then(() => missed))
      return isShared
    }
    const missed = { found: false }
    const round = async (secretCount: number, check: TagCheck) => {
      const pullSecrets = Array.from({ length: secretCount }, (_, index) => `${index}`)
      state.others = [{ ...factsOf('pod', `team-${state.nowMs}`, false), pullSecrets }]
      state.nowMs += 600_000
      return Array.fromAsync(pullSecrets, () => attempt(check))
    }
    assert.deepEqual(await round(4, refused), [true, true, true, false])
    assert.deepEqual(await round(1, refused), [false])
    assert.deepEqual(await round(2, { state: 'down', problem: '' }), [false, false])
    state.others = []
    assert.equal(await attempt(refused), false)
  })

  it('is repeated immediately after the cluster has served a pull, because no further secret follows', async () => {
    const { state, attempt, start } = createNode()
    assert.deepEqual(await start({ atMs: 0, credentials: secrets(1) }), ['cluster 1'])
    const { checks } = state
    await attempt(true)
    assert.equal(state.checks, checks + 1)
  })

  it('is repeated after a back-off, after half a minute, and unless the registry demands credentials', async () => {
    for (const [check, credentials, checks] of [
      [refused, secrets(1), 2],
      [refused, secrets(14, true), 2],
      [{ state: 'down', problem: '' }, secrets(1, true), 3],
    ] as const) {
      const { state, start } = createNode({ tryMs: 900 })
      state.check = check
      await start({ atMs: 0, credentials })
      assert.equal(state.checks, checks)
    }
  })
})

it('a failed download counts like a refusal, once for each attempt', async () => {
  const { state, attempts, attempt } = createNode()
  await attempt(true)
  for (let layer = 0; layer < 3; layer++) attempts.downloads({ ...name, digest: 'sha256:a' as never }, true)
  state.nowMs += 10_000
  assert.deepEqual([await attempt(false), await attempt(false)], ['cluster', undefined])
})

it('a failed download costs a pod one back-off, which its status shows', async () => {
  for (const hasFailed of [true, false]) {
    const { state, attempts, attempt, factsOf } = createNode({ listsPods: true })
    await attempt(true)
    attempts.downloads({ ...name, digest: 'sha256:a' as never }, true)
    Object.assign(state, { nowMs: 10_000, others: [factsOf('pod', 'team', hasFailed)] })
    assert.equal(await attempt(false), hasFailed ? 'cluster' : undefined)
  }
})

it("a failed download does not count for the repository's earlier pull", async () => {
  const { state, attempts, attempt } = createNode()
  await attempt(true)
  state.nowMs += 60_000
  attempts.downloads({ ...name, digest: 'sha256:a' as never }, true)
  state.nowMs += 10_000
  assert.deepEqual([await attempt(false), await attempt(true)], [undefined, 'registry'])
})

describe('a refusal that ends at a web page, which containerd has stored and does not request again', () => {
  async function pullTwice(between: (attempts: PullAttempts) => void, hasFailed = true) {
    const { state, attempts, factsOf } = createNode({ listsPods: true })
    const attempt = async () => {
      const lookUp = async () => ({ found: await attempts.hasTriedAll(name, true) })
      return (await attempts.observe(name, 'first', lookUp)).found
    }
    state.others = [factsOf('pod', 'team', false)]
    assert.deepEqual([await attempt(), await attempt()], [false, false])
    between(attempts)
    state.nowMs += 10_000
    state.others = [factsOf('pod', 'team', hasFailed)]
    return attempt()
  }

  it("costs one back-off, which the pod's status shows", async () => {
    assert.deepEqual([await pullTwice(() => {}), await pullTwice(() => {}, false)], [true, false])
  })

  it('is not assumed if the pull has failed after the registry accepted a secret', async () => {
    const part = { ...name, digest: 'sha256:a' as never }
    assert.equal(await pullTwice((attempts) => attempts.downloads(part, false)), false)
  })
})

it('a stream of pods whose last secret works is never taken for a retry', async () => {
  for (const intervalMs of [400, 1_000, 1_900, 3_000]) {
    const pods = Array.from({ length: 40 }, (_, at) => ({
      atMs: at * intervalMs,
      credentials: secrets(2, true),
    }))
    assert.deepEqual(new Set(await createNode({ tryMs: 20 }).start(...pods)), new Set(['registry 0']))
  }
})

describe('a withheld attempt', () => {
  const part = { ...name, digest: 'sha256:a' as never }

  it('allows no retry within the back-off, even if no pod waits', async () => {
    const { attempt } = createNode({ listsPods: true })
    assert.deepEqual([await attempt(false), await attempt(true)], [undefined, 'registry'])
  })

  it('allows no retry after six minutes, or long after the other retries', async () => {
    for (const [listsPods, pausesMs, expected] of [
      [false, [350_000], ['cluster']],
      [false, [370_000], [undefined]],
      [true, [370_000], [undefined]],
      [false, [10_000, 14_000], ['cluster', 'cluster']],
      [false, [10_000, 16_000], ['cluster', undefined]],
    ] as const) {
      const { state, attempt, factsOf } = createNode({ listsPods })
      state.others = [factsOf('pod', 'team', true)]
      for (const isAccepted of secrets(3)) await attempt(isAccepted)
      for (const [index, pauseMs] of pausesMs.entries()) {
        state.nowMs += pauseMs
        assert.equal(await attempt(false), expected[index], `${pausesMs}`)
      }
    }
  })

  it("is no retry for a new pod without pull secrets, which may have its node's credentials", async () => {
    const { state, attempt, factsOf } = createNode({ listsPods: true })
    await attempt(false)
    Object.assign(state, { nowMs: 10_000, others: [factsOf('pod', 'anonymous', false)] })
    assert.deepEqual([await attempt(false), await attempt(true)], [undefined, 'registry'])
  })

  it("of a deleted pod allows no retry beside another user's old failure", async () => {
    const { state, attempt, factsOf } = createNode({ listsPods: true, isLimited: true })
    state.others = [factsOf('first', 'ci', false)]
    await attempt(false)
    Object.assign(state, {
      nowMs: 10_000,
      others: [factsOf('next', 'ci', false), factsOf('old', 'team', true)],
    })
    assert.equal(await attempt(false), undefined)
  })

  it('that may end at a web page allows no retry by its timing alone', async () => {
    const { state, attempts } = createNode()
    const lookUp = async () => ({ found: await attempts.hasTriedAll(name, true) })
    await attempts.observe(name, 'first', lookUp)
    state.nowMs += 1_000
    await attempts.observe(name, 'first', lookUp)
    attempts.downloads(part, false)
    state.nowMs += 10_000
    assert.equal((await attempts.observe(name, 'first', lookUp)).found, false)
  })

  it('keeps its retry while concurrent retries are running, or are served at the first entry', async () => {
    for (const answer of [{ found: false }, { found: true, unchecked: 'the registry is silent' }]) {
      const { state, attempts, attempt } = createNode()
      for (const isAccepted of secrets(2)) await attempt(isAccepted)
      state.nowMs += 10_000
      await attempts.observe(name, 'first', async () => answer)
      state.nowMs += answer.found ? 5_000 : 10
      assert.equal(await attempt(false), 'cluster')
    }
  })

  it("does not follow from another repository's or registry's failed download", async () => {
    for (const other of [{ repository: 'other' }, { registry: 'other.test' }]) {
      const { state, attempts, attempt } = createNode()
      await attempt(true)
      attempts.downloads({ ...part, ...other }, true)
      state.nowMs += 10_000
      assert.equal(await attempt(false), undefined)
    }
  })
})

it('only a failure that takes as long as a silent registry counts as a timeout', async () => {
  for (const tryMs of [100, 15_000]) {
    const { attempts, attempt } = createNode({ tryMs })
    await attempt(false)
    assert.equal(attempts.hasTimedOut(name), tryMs > 100)
  }
})

it("only a refusal after a login is reused for a pod's next secret", async () => {
  for (const [check, checks] of [
    [{ ...refused, state: 'missing' }, 1],
    [{ ...refused, page: 'sha256:a' }, 3],
    [{ state: 'refused', hasCredentials: false }, 3],
    [{ state: 'down', problem: '', hasLogin: true }, 3],
  ] as const) {
    const { state, start } = createNode()
    state.check = check as TagCheck
    await start({ atMs: 0, credentials: secrets(1, true) })
    assert.equal(state.checks, checks, JSON.stringify(check))
  }
})
