import assert from 'node:assert/strict'
import { it, mock, type TestContext } from 'node:test'
import {
  type Finding,
  type ProbedEndpoint,
  SilentEndpoints,
} from '../../../lib/adapters/upstream/silent-endpoints.ts'
import type { ProbeOutcome } from '../../../lib/base/core/tag-check.ts'
import { fc } from '../../support/fast-check.ts'
import { virtualTime } from '../../support/virtual-seconds.ts'

/** All times are whole seconds. */
interface Phase {
  readonly isUp: boolean
  readonly seconds: number
  /** The number of pulls at its start. */
  readonly pulls: number
}

/** Plays the phases in virtual time. As after TCP's back-off, a probe that began in an outage never notices its end. */
async function play(phases: readonly Phase[], probeSeconds: number) {
  mock.timers.enable({ apis: ['setTimeout', 'Date'] })
  using _reset = { [Symbol.dispose]: () => mock.timers.reset() }
  using endpoints = new SilentEndpoints({ monotonicMs: Date.now, wallMs: Date.now })
  const now = () => Date.now() / 1000
  const up: boolean[] = []
  const probes: number[] = []
  const requests: number[] = []
  const pulls: { from: number; to?: number; finding?: Finding }[] = []
  const endpoint: ProbedEndpoint = {
    registry: 'r.test',
    url: 'https://r.test/v2',
    isNeeded: async () => true,
    request: async () => void requests.push(now()),
    probe() {
      probes.push(now())
      const { promise, resolve } = Promise.withResolvers<'responded' | 'timeout'>()
      if (up.at(-1)) resolve('responded')
      else setTimeout(() => resolve('timeout'), probeSeconds * 1000)
      return promise
    },
  }
  for (const phase of [...phases, { isUp: true, seconds: 61, pulls: 0 }])
    for (let second = 0; second < phase.seconds; second++) {
      up.push(phase.isUp)
      mock.timers.tick(up.length === 1 ? 0 : 1000)
      for (let count = second === 0 ? phase.pulls : 0; count > 0; count--) {
        const pull: (typeof pulls)[number] = { from: now() }
        pulls.push(pull)
        endpoints.watch(endpoint, 0, (finding) => {
          assert.equal(pull.finding, undefined)
          if (finding !== 'timeout') Object.assign(pull, { finding, to: now() })
        })
      }
      await new Promise(setImmediate)
    }
  return { up, probes, requests, pulls, last: endpoints.stateOf(endpoint) }
}

it('keeps its promises in any sequence of outages and pulls', async () => {
  const phase = fc.record({
    isUp: fc.constantFrom(false, false, true),
    seconds: fc.oneof(fc.integer({ min: 1, max: 30 }), fc.constantFrom(1, 14, 61, 200)),
    pulls: fc.constantFrom(0, 1, 20),
  })
  const holds = async (phases: Phase[], probeSeconds: number) => {
    const { up, probes, requests, pulls, last } = await play(phases, probeSeconds)
    const was = (isUp: boolean, from: number, to: number) =>
      from >= 0 && !up.slice(from, to + 1).includes(!isUp)
    for (const { from, to = Infinity, finding } of pulls) {
      assert.ok(to - from <= 24, 'every wait ends')
      if (was(true, from - 2, from)) assert.equal(finding, 'responded', 'a recovery is noticed')
      if (was(false, from, from + 24)) assert.equal(finding, 'silent', 'an outage is noticed')
      if (pulls.some((first) => first.from <= from - 24 && was(false, first.from, from)))
        assert.ok(to - from <= 2, 'only the first pull waits long')
      if (finding !== 'silent') continue
      assert.ok(!probes.some((at) => at > to - 24 && at < to && up[at]), 'any response ends the silence')
      for (let end = to - 23; end < to; end++)
        assert.ok(end > 0 && !was(true, end - 60, end), 'an earlier outage shortens no wait')
    }
    for (const [index, at] of probes.entries()) {
      const before = probes[index - 1] ?? -Infinity
      if (!up[before]) assert.ok(at - before >= 2, 'pulls share probes')
      if (!pulls.some(({ from }) => from <= at && at < from + 24))
        assert.ok(
          at - before >= 60 && !up[before],
          'an idle node probes only a silent endpoint, once a minute',
        )
    }
    for (const [index, at] of requests.entries()) {
      assert.ok(at - (requests[index - 1] ?? -Infinity) >= 5, "Starling's own requests are paced")
      assert.ok(
        pulls.some(({ from }) => from < at && at < from + 60),
        'an idle node sends none',
      )
    }
    assert.equal(last, 'responsive')
  }
  await fc.assert(fc.property(fc.array(phase, { maxLength: 12 }), fc.constantFrom(3, 20, 29), holds), {
    numRuns: 200,
  })
})

for (const [challengeSecond, expected] of [
  [2, ['silent', 26]],
  [10, ['responded', 10]],
] as const)
  it(`counts again from a challenge after ${challengeSecond} s, and holds no pull for 30 s`, async (t) => {
    t.mock.timers.enable({ apis: ['setTimeout', 'Date'] })
    using endpoints = new SilentEndpoints({ monotonicMs: Date.now, wallMs: Date.now })
    const endpoint = {
      registry: 'r.test',
      url: '',
      isNeeded: async () => true,
      async request() {},
      probe: () => new Promise<never>(() => {}),
    }
    const found: unknown[] = []
    endpoints.watch(endpoint, 0, (finding) => found.push(finding, Date.now() / 1000))
    for (let second = 1; second < 40; second++) {
      t.mock.timers.tick(1000)
      if (second >= challengeSecond) endpoints.report(endpoint, { type: 'response', step: 1 }, 'responded')
      assert.equal(endpoints.stateOf(endpoint), second < challengeSecond + 24 ? 'suspected' : 'silent')
      await new Promise(setImmediate)
    }
    assert.deepEqual(found, expected)
  })

it('waits briefly after an idle hour', async () => {
  const { pulls } = await play(
    [3_600, 30].map((seconds) => ({ isUp: false, seconds, pulls: 1 })),
    29,
  )
  assert.deepEqual(
    pulls.map(({ from, to = 0 }) => to - from),
    [24, 2],
  )
})

function watched(t: TestContext) {
  const { clock, pass } = virtualTime(t)
  const facts = { outcome: 'timeout' as ProbeOutcome, probes: 0, recoveries: 0 }
  const endpoints = new SilentEndpoints(clock, undefined, () => facts.recoveries++)
  t.after(() => endpoints[Symbol.dispose]())
  const endpoint: ProbedEndpoint = {
    registry: 'r.test',
    url: '',
    isNeeded: async () => true,
    async request() {},
    async probe() {
      facts.probes += 1
      return facts.outcome
    },
  }
  return {
    facts,
    endpoints,
    endpoint,
    watch: (more: Partial<ProbedEndpoint> = {}) => endpoints.watch({ ...endpoint, ...more }, 0, () => {}),
    stateAfter: (seconds: number) => pass(seconds).then(() => endpoints.stateOf(endpoint)),
  }
}

it('a hint needs the full wait, and its probes end five minutes after the last one', async (t) => {
  const { watch, stateAfter, facts } = watched(t)
  watch({ isHinted: true })
  assert.deepEqual([await stateAfter(23), await stateAfter(1)], ['suspected', 'silent'])
  await stateAfter(200)
  watch({ isHinted: true })
  assert.deepEqual([await stateAfter(290), await stateAfter(20)], ['silent', 'responsive'])
  const { probes } = facts
  await stateAfter(120)
  assert.partialDeepStrictEqual(facts, { probes, recoveries: 0 })
})

it("hints do not limit the watch of a pull's endpoint", async (t) => {
  const { watch, stateAfter } = watched(t)
  for (const isHinted of [true, false, true]) watch({ isHinted })
  assert.equal(await stateAfter(600), 'silent')
})

for (const confirmsHint of [true, false])
  it(`after a hint, a pull waits ${confirmsHint ? 'until its own connection fails' : 'the full time without that evidence'}`, async (t) => {
    const { watch, stateAfter, endpoints, endpoint } = watched(t)
    watch({ isHinted: true })
    await stateAfter(30)
    const found: Finding[] = []
    endpoints.watch(endpoint, 0, (finding) => finding === 'timeout' || found.push(finding))
    assert.equal(await stateAfter(3), 'suspected')
    endpoints.report(endpoint, { type: 'connection', canConnect: false, confirmsHint })
    await stateAfter(1)
    assert.deepEqual(found, confirmsHint ? ['silent'] : [])
    await stateAfter(21)
    assert.deepEqual(found, ['silent'])
  })

for (const hasDecided of [false, true])
  it(`an endpoint behind a working cache is ${hasDecided ? 'watched for a pull that the cache lacks' : 'not watched for long'}`, async (t) => {
    const { watch, stateAfter, endpoints, endpoint } = watched(t)
    watch({ isNeeded: async () => false })
    if (hasDecided) endpoints.decided(endpoint)
    assert.equal(await stateAfter(90), hasDecided ? 'silent' : 'responsive')
  })

it('a busy endpoint gets its first probe after 7 s, and becomes silent no later than another', async (t) => {
  const { watch, stateAfter, facts } = watched(t)
  const probesAfter = (seconds: number) => stateAfter(seconds).then((state) => [state, facts.probes])
  watch({ isBusy: async () => true })
  await new Promise(setImmediate)
  assert.deepEqual(await Array.fromAsync([6, 1, 16, 1], probesAfter), [
    ['suspected', 0],
    ['suspected', 1],
    ['suspected', 4],
    ['silent', 4],
  ])
})

it('news of a recovery starts a probe, and only its response ends the silence', async (t) => {
  const { watch, stateAfter, endpoints, facts } = watched(t)
  watch()
  await stateAfter(30)
  endpoints.recheck()
  assert.equal(await stateAfter(1), 'silent')
  facts.outcome = 'responded'
  endpoints.recheck()
  assert.deepEqual([await stateAfter(1), facts.recoveries], ['responsive', 1])
})

it('an impossible probe ends the silence only if a pull depends on it', async (t) => {
  const { watch, stateAfter, facts } = watched(t)
  watch()
  await stateAfter(30)
  facts.outcome = 'unknown'
  assert.equal(await stateAfter(51), 'silent')
  watch()
  assert.equal(await stateAfter(1), 'responsive')
})

for (const event of [{ type: 'connection', canConnect: true }, { type: 'other-route' }] as const)
  it(`the event ${event.type} ends the evidence from a hint`, async (t) => {
    const { watch, stateAfter, endpoints, endpoint } = watched(t)
    watch({ isHinted: true })
    await stateAfter(30)
    endpoints.report(endpoint, event)
    assert.equal(await stateAfter(1), 'responsive')
  })

for (const hint of [true, false])
  it(`a stalled thread ${hint ? "discards a hint's" : "keeps a pull's"} evidence`, async (t) => {
    const { watch, stateAfter } = watched(t)
    watch({ isHinted: hint })
    t.mock.timers.tick(7_000)
    assert.equal(await stateAfter(20), hint ? 'responsive' : 'silent')
  })
