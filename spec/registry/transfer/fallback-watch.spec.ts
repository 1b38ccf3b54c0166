import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { setImmediate as settle } from 'node:timers/promises'
import { FallbackWatch } from '../../../lib/registry/transfer/fallback-watch.ts'

const registryBytesPerSecond = 1_000_000

interface Holder {
  rateAt(nowMs: number): number | undefined
  /** The duration of a request for its load. */
  loadMs: number
  load?: string
}

/** Watches a holder on a simulated clock, and returns when it is left. */
async function leftAfterMs(context: TestContext, { rateAt, loadMs, load = 'peers=1' }: Holder) {
  context.mock.timers.enable({ apis: ['setInterval', 'setTimeout', 'Date'] })
  const head = { headers: { 'starling-upload': load } }
  const deps = {
    now: () => Date.now(),
    rates: { sustained: (_: unknown, nowMs: number) => rateAt(nowMs), loadOf: () => undefined },
    control: {
      shouldFallBack: async ({ bytesPerSecond = Infinity }) => bytesPerSecond < registryBytesPerSecond,
    },
    peers: {
      open: () =>
        new Promise((resolve) => setTimeout(resolve, loadMs, { ok: true, head, body: { end() {} } })),
    },
  }
  const job = { upstream: { registry: 'registry.test' }, signal: new AbortController().signal }
  let leftMs: number | undefined
  const stop = new FallbackWatch(job as never, deps as never, () => false).watch(
    { peerId: 'holder' } as never,
    () => {
      leftMs ??= Date.now()
    },
  )
  while (leftMs === undefined && Date.now() < 20_000) {
    context.mock.timers.tick(50)
    await settle()
  }
  stop()
  return leftMs
}

for (const loadMs of [50, 1000])
  for (const slowFromMs of [2100, 2600, 3100])
    test(`a holder is left within a second of a slow sample at ${slowFromMs} ms, with a round trip of ${loadMs} ms`, async (context) => {
      const rateAt = (nowMs: number) => (nowMs < 2000 ? undefined : nowMs < slowFromMs ? 3_000_000 : 100_000)
      const leftMs = (await leftAfterMs(context, { rateAt, loadMs })) ?? Infinity
      assert.ok(leftMs >= slowFromMs && leftMs <= slowFromMs + 1000, `left after ${leftMs} ms`)
    })

test('a holder that serves many peers is kept although each gets a low rate', async (context) => {
  assert.equal(await leftAfterMs(context, { rateAt: () => 100_000, loadMs: 50, load: 'peers=40' }), undefined)
})
