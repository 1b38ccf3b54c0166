import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { hangTimeMs, type Threads } from '../../../../lib/base/system/watchdog/silence.ts'

const thread = (state: string, ranMs: number, queuedMs: number) => ({ state, ranMs, queuedMs })
const threads = (...all: ReturnType<typeof thread>[]): Threads => new Map(all.map((one, id) => [id, one]))
const idle = thread('S', 50, 5)

const cases: readonly (readonly [string, Threads, Threads, number])[] = [
  ['is in a busy loop', threads(thread('R', 0, 0), idle), threads(thread('R', 990, 5), idle), 990],
  ['is blocked indefinitely', threads(thread('S', 9, 0), idle), threads(thread('S', 9, 0), idle), 1000],
  ['gets no CPU time', threads(thread('R', 9, 0), idle), threads(thread('R', 9, 0), idle), 0],
  ['gets little CPU time', threads(thread('R', 9, 0), idle), threads(thread('R', 59, 900), idle), 50],
  [
    'waits while others work',
    threads(thread('S', 9, 0), thread('R', 0, 0)),
    threads(thread('S', 9, 0), thread('R', 300, 10)),
    990,
  ],
  [
    'waits for a CPU-starved thread',
    threads(thread('S', 9, 0), thread('R', 9, 0)),
    threads(thread('S', 9, 0), thread('R', 9, 0)),
    0,
  ],
  [
    'waits for a thread that was scheduled late',
    threads(thread('S', 9, 0), thread('S', 9, 0)),
    threads(thread('S', 9, 0), thread('S', 99, 800)),
    200,
  ],
  ['waits for a disk', threads(thread('D', 9, 0)), threads(thread('D', 9, 0)), 0],
  ['was stopped', threads(thread('T', 9, 0)), threads(thread('T', 9, 0)), 0],
  ['is stopped by a debugger', threads(thread('t', 9, 0)), threads(thread('t', 9, 0)), 0],
  ['has ended', threads(thread('S', 9, 0)), new Map(), 0],
]

describe('one second without a heartbeat', () => {
  for (const [what, before, after, wanted] of cases)
    it(`counts as ${wanted} ms of hang time if the thread ${what}`, () => {
      assert.equal(hangTimeMs(0, before, after, 1000), wanted)
    })
})
