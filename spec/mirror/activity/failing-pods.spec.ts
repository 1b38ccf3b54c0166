import assert from 'node:assert/strict'
import { afterEach, beforeEach, describe, it, mock } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { adviseFor } from '../../../lib/base/core/advice.ts'
import type { ListPods, PodFacts } from '../../../lib/base/core/pods.ts'
import type { TagCheck } from '../../../lib/base/core/tag-check.ts'
import type { FailedPulls, FailedPullsOptions } from '../../../lib/mirror/activity/failed-pulls.ts'
import { obstacleOf } from '../../../lib/mirror/admission/reasons.ts'
import type { TagPull } from '../../../lib/mirror/tags/pull-records.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'
import { declined, down, failuresWith, name, refused, registry } from './failures-with.ts'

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

  for (const [phase, podBytes] of [
    ['pending', 10_000],
    ['pending', 40_000],
    ['running', 10_000],
  ] as const)
    it(`a ${phase} pod of ${podBytes} bytes costs at most 100 KB a minute, beside 109 others`, async () => {
      let [failing, sentBytes] = [[podOf('a')], 0]
      const others = Array.from({ length: 109 }, (_, index) => podOf(`other-${index}`, { images: [] }))
      const listPods: ListPods = async (only, options) => {
        const pending = phase === 'pending' ? failing : []
        const found = only ? failing : options?.phase === 'pending' ? pending : [...failing, ...others]
        sentBytes += found.length * podBytes
        options?.onResponse?.(found.length * podBytes)
        return [...found]
      }
      const failures = await fail(down, false, { listPods })
      assert.equal(sentBytes, (phase === 'pending' ? 1 : 110) * podBytes)
      for (let minute = 0; minute < 3; minute++) {
        sentBytes = 0
        await pass(60)
        assert.ok(sentBytes > 0 && sentBytes <= 100_000, String(sentBytes))
      }
      assert.deepEqual(namespacesOf(failures), [['a']])
      failing = []
      await pass(35)
      assert.deepEqual(failures.problems(), [])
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

  for (const [title, check, isHeld, error] of [
    ['a refusal', refused, false, 'r.test/app:1: pull access denied, no basic auth credentials'],
    ['a hidden image', { ...refused, state: 'missing' }, false, 'r.test/app:1: not found'],
    ['an error without details', refused, false, 'r.test/app:1: 424 x'],
    ['an image that a peer has', refused, true, 'r.test/app:1: 424 x'],
  ] as const)
    it(`pods share one fix for ${title}, which names their secrets and covers a missing one`, async () => {
      const namespaces = Array.from({ length: 20 }, (_, index) => `team-${index}`)
      pods = namespaces.map((namespace) => podOf(namespace, { pullErrors: [error] }))
      const [first, ...others] = (await fail(check, isHeld)).problems()
      const secrets = namespaces.map((namespace) => `secret ${namespace}/pull`).sort()
      assert.deepEqual([first?.subjects, first?.pods?.length, others], [secrets, 20, []])
      assert.match(first?.fix ?? '', /create it if it does not exist.*team-0\/pull/)
    })

  // The registry refuses Starling's anonymous request before it reads its broken storage.
  for (const [state, fix] of [
    ['no-record', /^Repair the registry.*delete the pod/],
    ['older-build', /^Repair the registry.*a node without the newer build/],
  ] as const)
    it(`a server error for the pod blames no secret, and the obstacle ${state} has its own fix`, async () => {
      const error = 'HEAD request to https://r.test/v2/app/manifests/1: 500 Internal Server Error'
      pods = [podOf('shop', { pullErrors: [error] })]
      const failures = await fail(refused, true)
      await failures.unresolved(name, { ...declined(), obstacle: obstacleOf(name, { state, pod: 'shop/a' }) })
      const [found] = failures.problems()
      assert.match(found?.fix ?? '', fix)
      assert.deepEqual(found?.subjects, ['pod shop/a'])
      assert.doesNotMatch(`${found?.cause} ${found?.fix}`, /secret|deleted/i)
    })

  for (const status of ['429 Too Many Requests', '509 Bandwidth Limit Exceeded'])
    it(`${status} for the pod counts as a rate limit on its secret`, async () => {
      pods = [podOf('shop', { pullErrors: [`HEAD request to https://r.test/v2/app/manifests/1: ${status}`] })]
      const [found] = (await fail(refused, true)).problems()
      assert.match(found?.cause ?? '', /rate limit/)
      assert.deepEqual(found?.subjects, ['secret shop/pull'])
    })

  it("each pod's advice begins with the likeliest cause, and quotes nothing of its error", async () => {
    const refusal = 'HEAD request to https://r.test/v2/app/manifests/1: 401 Unauthorized <b>'
    pods = [
      podOf('revoked', { pullErrors: [refusal] }),
      podOf('valid', { pullErrors: ['r.test/app:1: 424 x'] }),
    ]
    const repositoryOf = () => ({ isPrivate: true, tags: ['1.0'] })
    for (const [isHeld, step, hint] of [
      [true, /^Push.*starling outage r\.test.*valid\/pull/, /deleted/],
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
