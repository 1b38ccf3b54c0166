import assert from 'node:assert/strict'
import { afterEach, beforeEach, describe, it, mock } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import type { UpstreamView } from '../../../lib/base/core/activity-view.ts'
import { adviseFor } from '../../../lib/base/core/advice.ts'
import { type Miss, miss } from '../../../lib/base/core/lookup.ts'
import type { PodFacts } from '../../../lib/base/core/pods.ts'
import { withProxyHint } from '../../../lib/base/core/proxy-hint.ts'
import { OfferFilter } from '../../../lib/base/core/reference.ts'
import type { TagCheck } from '../../../lib/base/core/tag-check.ts'
import { FailedPulls, type FailedPullsOptions } from '../../../lib/mirror/activity/failed-pulls.ts'
import { obstacleOf } from '../../../lib/mirror/admission/reasons.ts'
import type { TagPull } from '../../../lib/mirror/tags/pull-records.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'

const registry = 'r.test'
const name = { registry, repository: 'app', reference: '1' }
const down = { state: 'down', problem: withProxyHint('refused') } as const
const refused = { state: 'refused', hasCredentials: false } as const
const declined = (decision?: Parameters<typeof obstacleOf>[1]): Miss => ({
  ...miss(registry, 'private', ''),
  obstacle: decision && obstacleOf(name, decision),
})

function failuresWith(
  check: TagCheck,
  isHeld: boolean,
  health: Partial<UpstreamView> = {},
  changes: Partial<FailedPullsOptions> = {},
) {
  return new FailedPulls({
    pulls: { unserved: () => undefined },
    check: async () => check,
    isHeld: () => isHeld,
    heldBuilds: () => [],
    repositoryOf: () => ({ isPrivate: false, tags: [] }),
    listPods: undefined,
    originalsOf: (_, asked) => [asked],
    health: {
      list: () => [{ registry, state: 'unknown', servedPulls: 0, servedPrivatePulls: 0, ...health }],
    },
    filter: new OfferFilter(),
    clock: { wallMs: () => 1_000_000, monotonicMs: () => 0 },
    ...changes,
  })
}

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

it('no longer advises waiting for a registry that has recovered', async () => {
  const failures = failuresWith(down, false, { state: 'up', since: new Date(1_000_001).toISOString() })
  await failures.unresolved(name, declined())
  assert.deepEqual(
    failures.problems().map((one) => [one.registry, one.fix]),
    [[undefined, 'Pull it again']],
  )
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
      checkPart: () => known.push(limit),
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

describe('where Starling may list pods', () => {
  let pods: PodFacts[] | Error = []
  let listings = 0
  const podOf = (namespace: string, changes: Partial<PodFacts> = {}): PodFacts => ({
    namespace,
    name: 'web',
    uid: namespace,
    pullSecrets: ['pull'],
    isFinished: false,
    images: [{ name: 'r.test/app:1', isAwaited: true, hasFailed: true }],
    pullErrors: [],
    ...changes,
  })

  async function pass(seconds: number) {
    for (let second = 0; second < seconds; second++) {
      mock.timers.tick(1000)
      await setImmediate()
    }
  }

  async function fail(check: TagCheck, isHeld = false, changes: Partial<FailedPullsOptions> = {}) {
    async function listPods() {
      listings += 1
      if (pods instanceof Error) throw pods
      return pods
    }
    const clock = { wallMs: () => Date.now(), monotonicMs: () => Date.now() }
    const failures = failuresWith(check, isHeld, {}, { listPods, clock, ...changes })
    await failures.unresolved(name, declined(isHeld ? { state: 'unproven' } : undefined))
    await setImmediate()
    return failures
  }

  const namespacesOf = (failures: FailedPulls) =>
    failures.problems().map((one) => one.pods?.map(({ namespace }) => namespace))

  beforeEach(() => {
    adviseFor({ namespace: 'starling' })
    mock.timers.enable({ apis: ['setTimeout', 'Date'] })
  })
  afterEach(() => {
    adviseFor({})
    mock.timers.reset()
  })

  it('a failure names only its pods, and ends with the last one, as do the requests for them', async () => {
    const bystanders = [
      podOf('running', { images: [{ name: 'r.test/app:1', isAwaited: false }] }),
      podOf('other', { images: [{ name: 'r.test/app:2', isAwaited: true, hasFailed: true }] }),
      podOf('finished', { isFinished: true }),
    ]
    const starting = podOf('starting', { images: [{ name: 'r.test/app:1', isAwaited: true }] })
    pods = [podOf('a'), podOf('b'), starting, ...bystanders]
    const failures = await fail(down)
    assert.deepEqual(namespacesOf(failures), [['a', 'b']])
    pods = [podOf('b'), ...bystanders]
    await pass(290)
    assert.deepEqual(namespacesOf(failures), [['b']])
    pods = bystanders
    await pass(15)
    assert.deepEqual([failures.problems(), failures.namesIn(registry)], [[], []])
    listings = 0
    await pass(60)
    assert.equal(listings, 0)
  })

  it('a failure of a rewritten name keeps the pods that have the original name', async () => {
    pods = [podOf('a', { images: [{ name: 'r.test/original:1', isAwaited: true, hasFailed: true }] })]
    const failures = await fail(down, false, { originalsOf: () => ['other', 'original'] })
    await pass(120)
    assert.deepEqual(namespacesOf(failures), [['a']])
  })

  it('the failure of a part keeps its pods during a retry, and ends soon unless that repeats it', async () => {
    const part = { registry, repository: 'app', digest: fakeDigest('layer'), isManifest: false }
    pods = [podOf('a')]
    const pull = { name: { registry, repository: 'app', tag: '1' } } as TagPull
    const failures = await fail(down, false, { pulls: { unserved: () => pull } })
    for (const isRepeated of [true, true, false]) {
      if (isRepeated) failures.unserved(part)
      await pass(3)
      failures.retried(name)
      failures.resolved(name)
      assert.deepEqual([namespacesOf(failures), failures.causeOf(part)], [[['a']], undefined])
    }
    await pass(15)
    assert.deepEqual(failures.problems(), [])
  })

  it('a failure without a pod appears, and ends within a minute', async () => {
    pods = []
    const failures = await fail(down)
    await pass(20)
    assert.deepEqual(namespacesOf(failures), [undefined])
    await pass(25)
    assert.deepEqual(failures.problems(), [])
  })

  it('a failure outlasts a failure of the API server', async () => {
    pods = [podOf('a')]
    const failures = await fail(down)
    pods = new Error('unavailable')
    await pass(120)
    assert.deepEqual(namespacesOf(failures), [['a']])
  })

  it('only waiting is advised for a private image that no node has in an outage', async () => {
    const repositoryOf = () => ({ isPrivate: true, tags: [] })
    const offersImport = async (pullSecrets: string[], changes = {}) => {
      pods = [podOf('a', { pullSecrets })]
      return (await fail(down, false, changes)).problems()[0]?.fix.includes('starling import')
    }
    assert.deepEqual(
      [await offersImport(['pull']), await offersImport([], { repositoryOf }), await offersImport([])],
      [false, false, true],
    )
  })

  it("each pod's advice begins with the likeliest cause, and quotes nothing of its error", async () => {
    const refusal = 'HEAD request to https://r.test/v2/app/manifests/1: 401 Unauthorized <b>'
    pods = [
      podOf('revoked', { pullErrors: [refusal] }),
      podOf('valid', { pullErrors: ['r.test/app:1: 424 x'] }),
    ]
    const repositoryOf = () => ({ isPrivate: true, tags: ['1.0'] })
    for (const [isHeld, step, hint] of [
      [true, /^Push.*starling outage r\.test/, /valid\/pull/],
      [false, /^Correct/, /1\.0/],
    ] as const) {
      const problems = (await fail(refused, isHeld, { repositoryOf })).problems()
      const [revoked, valid] = ['revoked', 'valid'].map((namespace) =>
        problems.find((one) => one.pods?.[0]?.namespace === namespace),
      )
      assert.match(`${revoked?.fix} ${revoked?.cause}`, /^Renew.*revoked\/pull/)
      assert.match(valid?.fix ?? '', step)
      assert.match(valid?.cause ?? '', hint)
      assert.doesNotMatch(JSON.stringify(problems), /<b>/)
    }
  })
})

it('advises a declared outage only if the cluster holds the manifest that its registry does not serve', () => {
  const advisesOutage = (isHeld: boolean) => {
    const failures = failuresWith(refused, isHeld)
    failures.unserved({ ...name, digest: fakeDigest('manifest'), isManifest: true })
    return /starling outage r\.test/.test(JSON.stringify(failures.problems()))
  }
  assert.deepEqual([true, false].map(advisesOutage), [true, false])
})
