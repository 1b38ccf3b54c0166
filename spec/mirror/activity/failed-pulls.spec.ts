import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import type { UpstreamView } from '../../../lib/base/core/activity-view.ts'
import { miss } from '../../../lib/base/core/lookup.ts'
import { OfferFilter } from '../../../lib/base/core/reference.ts'
import type { FailedPulls } from '../../../lib/mirror/activity/failed-pulls.ts'
import { obstacleOf } from '../../../lib/mirror/admission/reasons.ts'
import type { TagPull } from '../../../lib/mirror/tags/pull-records.ts'
import { eventually } from '../../support/eventually.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'
import { declined, down, failuresWith, name, refused, registry } from './failures-with.ts'

for (const [title, check, isHeld, answer, fix] of [
  ['an image that no node has', down, false, declined(), /starling import/],
  [
    'a namespace that has never run it',
    down,
    true,
    declined({ state: 'no-pod', lacks: 'record' }),
    /namespace/,
  ],
  ['a blocking pod', down, true, declined({ state: 'no-record', pod: 'a/b' }), /^Delete/],
  ['a refused secret', refused, true, declined({ state: 'unproven' }), /credentials.*outage r\.test/],
  [
    'a refusal for a namespace without a record',
    refused,
    true,
    declined({ state: 'no-pod', lacks: 'record' }),
    /^(?!.*outage).*credentials/,
  ],
] as const)
  it(`advises one step for ${title}, and tells the pod nothing about the cluster`, async () => {
    const failures = failuresWith(check, isHeld)
    const { cause } = await failures.unresolved(name, answer)
    assert.equal(cause, (await failuresWith(check, !isHeld).unresolved(name, declined())).cause)
    const [found] = failures.problems()
    assert.deepEqual(
      [found?.images, found?.registry],
      [['r.test/app:1'], check === down ? registry : undefined],
    )
    assert.match(found?.fix ?? '', fix)
    if (check === down) assert.doesNotMatch(found?.fix ?? '', /PROXY|credentials|secret/i)
  })

for (const state of ['no-record', 'other-build', 'older-build', 'not-failing', 'no-pod'] as const)
  it(`images that fail with the decision ${state} share one problem, whose fix names each obstacle`, async () => {
    const failures = failuresWith(down, true)
    for (const repository of ['one', 'two']) {
      const image = { ...name, repository }
      const decision = { state, pod: `shop/${repository}`, lacks: 'record', isAirGapped: true } as const
      await failures.unresolved(image, { ...declined(), obstacle: obstacleOf(image, decision) })
    }
    const [first, ...others] = failures.problems()
    assert.deepEqual([first?.images?.length, others], [2, []])
    assert.match(first?.fix ?? '', /\/one\b.*\/two\b/)
  })

it('no longer advises waiting for a registry that has recovered', async () => {
  const failures = failuresWith(down, false, { state: 'up', since: new Date(1_000_001).toISOString() })
  await failures.unresolved(name, declined())
  assert.deepEqual(
    failures.problems().map((one) => [one.registry, one.fix]),
    [[undefined, 'Pull it again']],
  )
})

it('a download that has failed in an outage never blames the image, and its running retry is no failure', async () => {
  const health: Partial<UpstreamView> = { state: 'up' }
  const failures = failuresWith(down, false, health, {
    pulls: { unserved: () => ({ name: { ...name, tag: '1' } }) as unknown as TagPull },
    checkPart: () => Promise.resolve().then(() => void Object.assign(health, { state: 'down' })),
  })
  failures.unserved({ ...name, digest: fakeDigest('a'), isManifest: false })
  await eventually(() => failures.problems()[0]?.registry === registry)
  Object.assign(health, { state: 'up', since: new Date(1_000_001).toISOString() })
  assert.equal(failures.problems()[0]?.fix, 'Pull it again')
  assert.deepEqual([failures.problems(() => true), failures.namesIn(registry, () => true)], [[], []])
})

describe('a failure has no diagnosis before the test of its registry has ended', () => {
  const partOf = (repository: string) => ({ registry, repository, digest: fakeDigest('a'), isManifest: true })

  function testing() {
    const health: Partial<UpstreamView> = { state: 'up' }
    const checks: PromiseWithResolvers<undefined>[] = []
    const checkPart = () => checks[checks.push(Promise.withResolvers()) - 1]!.promise
    const failures = failuresWith(down, false, health, { checkPart })
    async function end(index: number) {
      checks[index]?.resolve(undefined)
      await setImmediate()
    }
    return { health, failures, end, count: () => failures.namesIn(registry).length }
  }

  it("also if its own check has ended early, because another pull's check runs that test", async () => {
    const { health, failures, end, count } = testing()
    for (const repository of ['one', 'two']) failures.unserved(partOf(repository))
    await end(1)
    assert.deepEqual([count(), failures.problems()], [0, []])
    Object.assign(health, { state: 'down' })
    assert.equal(count(), 2)
    await end(0)
    assert.partialDeepStrictEqual(failures.problems(), [{ registry }])
  })

  it('but keeps it during the test of a retry, unless it was an outage that has ended', async () => {
    for (const [state, expected] of [
      ['up', 1],
      ['down', 0],
    ] as const) {
      const { health, failures, end, count } = testing()
      Object.assign(health, { state })
      failures.unserved(partOf('one'))
      await end(0)
      Object.assign(health, { state: 'up' })
      assert.equal(count(), 1)
      failures.unserved(partOf('one'))
      assert.equal(count(), expected)
    }
  })

  it('also for a name whose check outlasts the response to containerd', async (t) => {
    t.mock.timers.enable({ apis: ['setTimeout'] })
    const check = Promise.withResolvers<typeof refused>()
    const failures = failuresWith(down, false, {}, { check: () => check.promise })
    const response = failures.unresolved(name, declined())
    t.mock.timers.tick(60_000)
    assert.match((await response).cause, /does not respond in time/)
    assert.deepEqual(failures.problems(), [])
    check.resolve(refused)
    await eventually(() => /refuses/.test(failures.problems()[0]?.cause ?? ''))
  })
})

describe('under a rate limit', () => {
  const limit = { stage: 'token', sinceMs: 0 } as const
  const limited = { ...down, limit, hasLogin: true } as const
  const limitOf = () => limit

  for (const [title, isHeld, answer, expected] of [
    ['an image that no node has', false, miss(registry, 'unknown-tag', ''), /no node has.*higher quota/],
    ['a public image', true, miss(registry, 'upstream-decides', ''), /credentials.*wait for the retry/],
    ['a private image', true, declined({ state: 'unproven' }), /private.*wait for the retry/],
    ['another namespace', true, declined({ state: 'no-pod', lacks: 'record' }), /never run/],
  ] as const)
    it(`the pod and the operator read of the limit and of no outage, for ${title}`, async () => {
      const failures = failuresWith(limited, isHeld, { state: 'rate-limited' }, { limitOf })
      assert.match(
        (await failures.unresolved(name, answer)).cause,
        /^r\.test has a rate limit on token requests; wait/,
      )
      const [{ message = '', registry: outage } = {}] = failures.problems()
      assert.match(message, /rate limit on token requests/)
      assert.match(message, expected)
      assert.doesNotMatch(message, /outage|down|suits/)
      assert.equal(outage, undefined)
    })

  it('only a retry is advised once it has ended', async () => {
    const failures = failuresWith(limited, false)
    await failures.unresolved(name, declined())
    assert.equal(failures.problems()[0]?.fix, 'Pull it again')
  })

  it('the layers of an attempt cause one request, whose limit explains them', () => {
    const known: (typeof limit)[] = []
    const pull = { name: { registry, repository: 'app', tag: '1' } } as TagPull
    const changes = {
      pulls: { unserved: () => pull },
      limitOf: () => known[0],
      checkPart: async () => void known.push(limit),
    }
    const failures = failuresWith(down, false, {}, changes)
    const part = { ...name, digest: fakeDigest('a'), isManifest: false }
    failures.unserved({ ...part, digest: fakeDigest('b') })
    for (const text of [failures.unserved(part), failures.causeOf(part), failures.problems()[0]?.cause])
      assert.match(text ?? '', /has a rate limit on/)
    assert.equal(known.length, 1)
  })

  it('a limit on manifests does not explain a missing layer', () => {
    const pulls = { unserved: () => ({ name: { registry, repository: 'app', tag: '1' } }) as TagPull }
    const failures = failuresWith(
      down,
      false,
      {},
      { pulls, limitOf: () => ({ ...limit, stage: 'manifests' }) },
    )
    const cause = failures.unserved({ ...name, digest: fakeDigest('a'), isManifest: false })
    assert.doesNotMatch(cause + failures.problems()[0]?.message, /rate limit/)
  })
})

it('lists every image, however many causes there are', async () => {
  const failures = failuresWith(down, false)
  for (let index = 0; index < 40; index++)
    await failures.unresolved({ ...name, registry: `r${index}.test` }, declined())
  const problems = failures.problems()
  assert.deepEqual([problems.length, problems.flatMap(({ images = [] }) => images).length], [17, 40])
})

for (const [title, pattern] of [
  ['repository', /secret-app/],
  ['tag', /:secret-tag$/],
] as const)
  it(`reports neither the name nor the tags of an image whose ${title} is excluded, at any step of its pull`, async () => {
    const image = { registry, repository: 'secret-app', reference: 'secret-tag' }
    const pull = { name: { ...image, tag: image.reference } } as unknown as TagPull
    const part = { ...image, digest: fakeDigest('part') }
    const airGapped = obstacleOf(image, { state: 'no-pod', lacks: 'record', isAirGapped: true })
    const steps = [
      (failures: FailedPulls) => failures.unresolved(image, declined()),
      (failures: FailedPulls) => failures.unresolved(image, { ...declined(), obstacle: airGapped }),
      (failures: FailedPulls) => failures.unserved({ ...part, isManifest: true }),
      (failures: FailedPulls) => failures.unserved({ ...part, isManifest: false }),
    ]
    const changes = {
      filter: new OfferFilter({ excluded: [pattern] }),
      repositoryOf: () => ({ isPrivate: false, tags: ['secret-sibling'] }),
      pulls: { unserved: () => pull },
    }
    for (const check of [down, refused, { ...refused, state: 'missing' }] as const)
      for (const step of steps) {
        const failures = failuresWith(check, false, {}, changes)
        await step(failures)
        assert.deepEqual(failures.namesIn(registry), ['an excluded image'])
        assert.doesNotMatch(JSON.stringify(failures.problems()), /secret-/)
      }
  })

it('knows that a registry lacks a held manifest only for that image, and until the cluster resolves its name', () => {
  const [digest, other] = [fakeDigest('manifest'), fakeDigest('other')]
  const image = { ...name, digest }
  function after({ isHeld = true, isLeft = true, state = 'up' as UpstreamView['state'] } = {}) {
    const pull = { name: { registry, repository: 'app', tag: '1' } } as TagPull
    const changes = { pulls: { unserved: () => pull }, originalsOf: () => ['original'] }
    const failures = failuresWith(refused, isHeld, { state }, changes)
    failures.unserved({ registry, repository: 'app', digest, isManifest: true }, isLeft)
    return failures
  }
  for (const [changes, expected] of [
    [{}, true],
    [{ repository: 'original' }, true],
    [{ digest: other }, true],
    [{ reference: '2' }, true],
    [{ reference: '2', digest: other }, false],
    [{ repository: 'other' }, false],
    [{ registry: 'other.test' }, false],
  ] as const)
    assert.equal(after().lacksManifest({ ...image, ...changes }), expected, JSON.stringify(changes))
  for (const facts of [{ isHeld: false }, { isLeft: false }])
    assert.equal(after(facts).lacksManifest(image), false, JSON.stringify(facts))
  // A registry also counts as down after the cluster has served a private pull in a declared outage.
  const failures = after({ state: 'down' })
  assert.equal(failures.lacksManifest(image), true)
  assert.match(failures.problems()[0]?.fix ?? '', /outage r\.test/)
  failures.resolved(name)
  assert.equal(failures.lacksManifest(image), false)
})

it('advises no declared outage if that would serve no private image', () => {
  const repositoryOf = () => ({ isPrivate: true, tags: [], isClosedInOutage: true })
  const failures = failuresWith(refused, true, {}, { repositoryOf })
  failures.unserved({ ...name, digest: fakeDigest('manifest'), isManifest: true }, true)
  assert.match(failures.problems()[0]?.fix ?? '', /^Check the policies(?!.*outage)/)
})

it('advises a declared outage only if the cluster holds the manifest that its registry does not serve', () => {
  const advisesOutage = (isHeld: boolean) => {
    const failures = failuresWith(refused, isHeld)
    failures.unserved({ ...name, digest: fakeDigest('manifest'), isManifest: true }, true)
    return /starling outage r\.test/.test(JSON.stringify(failures.problems()))
  }
  assert.deepEqual([true, false].map(advisesOutage), [true, false])
})

it('only an image that a later pull has stored ends a failure', async () => {
  for (const [image, isEnded] of [
    [{ updatedMs: 1_000_000 }, true],
    [{}, true],
    [{ updatedMs: 999_999 }, false],
    [{ updatedMs: 1_000_000, kept: {} }, false],
  ] as const) {
    const failures = failuresWith(down, true)
    await failures.unresolved(name, declined())
    failures.storeChanged({ type: 'image-put', image: { name: 'r.test/app:1', ...image } } as never)
    assert.equal(failures.problems().length === 0, isEnded, JSON.stringify(image))
  }
})
