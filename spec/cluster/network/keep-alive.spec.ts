import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { KeepAlive } from '../../../lib/cluster/network/keep-alive.ts'

function setUp(context: TestContext) {
  context.mock.timers.enable({ apis: ['setInterval'] })
  const state = { pings: 0, isResponsive: true, isAborted: false }
  const connection = Object.assign(new EventTarget(), {
    abort() {
      state.isAborted = true
    },
  })
  const ping = async () => {
    state.pings++
    if (state.isResponsive) connection.dispatchEvent(new Event('message'))
    return 1
  }
  const sent = new KeepAlive().watch({ ping }, connection)
  context.after(() => connection.dispatchEvent(new Event('close')))
  return { state, sent, wait: (durationMs: number) => context.mock.timers.tick(durationMs) }
}

test('an idle connection stays open with four pings a minute', (context) => {
  const { state, wait } = setUp(context)
  wait(60_000)
  assert.deepEqual([state.pings - 1, state.isAborted], [4, false])
})

for (const [traffic, timeoutMs] of [
  ['that sent data', 6000],
  ['that is idle', 18_000],
] as const) {
  test(`a connection ${traffic} closes after ${timeoutMs} ms without a response`, (context) => {
    const { state, sent, wait } = setUp(context)
    state.isResponsive = false
    if (traffic === 'that sent data') sent()
    wait(timeoutMs - 1)
    assert.equal(state.isAborted, false)
    wait(1)
    assert.equal(state.isAborted, true)
  })
}
