import assert from 'node:assert/strict'
import { statSync } from 'node:fs'
import { test } from 'node:test'
import { processCpuTimes } from '../../../lib/base/system/cpu-wait.ts'
import { CpuShares } from '../../../lib/mirror/routing/cpu-shares.ts'

function setUp() {
  const times = { containerd: { ranMs: 0, queuedMs: 0 }, mirror: { ranMs: 0, queuedMs: 0 } }
  const state = { nowMs: 0, times, isVisible: true }
  const cpu = new CpuShares(() => (state.isVisible ? structuredClone(times) : undefined))
  /** Both processes are runnable for some seconds, and get these shares. */
  function run(containerd: number, mirror: number, seconds = 2): boolean {
    for (let second = 0; second < seconds; second++) {
      for (const [totals, share] of [
        [times.containerd, containerd],
        [times.mirror, mirror],
      ] as const) {
        totals.ranMs += 1000 * share
        totals.queuedMs += 1000 * (1 - share)
      }
      state.nowMs += 1000
      cpu.sample(state.nowMs)
    }
    return cpu.isOverloadEven
  }
  return { state, run }
}

for (const [machine, containerd, mirror, isEven] of [
  ['several nodes share the cores', 0.11, 0.13, true],
  ['both have a low CPU weight', 0.04, 0.03, true],
  ['pods compete only with the mirror', 0.39, 0.03, false],
  ['the cores are mostly free', 0.9, 0.9, false],
] as const) {
  test(`overload is ${isEven ? '' : 'not '}even if ${machine}`, () => {
    assert.equal(setUp().run(containerd, mirror), isEven)
  })
}

test('the result follows a change during a long pull', () => {
  const { run } = setUp()
  assert.deepEqual([run(0.1, 0.1, 600), run(0.4, 0.03, 4)], [true, false])
})

test('an earlier pull, a restarted containerd and an invisible one prove nothing', () => {
  const changes: ((state: ReturnType<typeof setUp>['state']) => object)[] = [
    (state) => Object.assign(state, { nowMs: 60_000 }),
    (state) => Object.assign(state.times.containerd, { ranMs: 0, queuedMs: 0 }),
    (state) => Object.assign(state, { nowMs: 60_000, isVisible: false }),
  ]
  for (const change of changes) {
    const { state, run } = setUp()
    run(0.1, 0.1, 20)
    change(state)
    assert.equal(run(0.1, 0.1, 1), false)
  }
})

test('a process ID is used only in its own namespace', () => {
  const [pid, pidns] = [process.pid, statSync('/proc/self/ns/pid').ino]
  assert.ok((processCpuTimes({ pid, pidns })?.ranMs ?? 0) > 0)
  assert.equal(processCpuTimes({ pid, pidns: pidns + 1 }), undefined)
  assert.equal(processCpuTimes({ pid: 0, pidns }), undefined)
})
