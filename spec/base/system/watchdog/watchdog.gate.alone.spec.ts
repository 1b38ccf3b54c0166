// Runs alone: its real-time process takes a core away from all other files for seconds.

import assert from 'node:assert/strict'
import type { ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { availableParallelism } from 'node:os'
import { describe, it } from 'node:test'
import { fileURLToPath } from 'node:url'
import { elapse } from '../../../support/elapse.ts'
import { eventually } from '../../../support/eventually.ts'
import { measure } from '../../../support/limits.ts'
import { endBy, isRunning, runOrFail, runToEnd, startOwned } from '../../../support/processes.ts'
import { skipWithout } from '../../../support/requirements.ts'

const program = fileURLToPath(new URL('watched-child.ts', import.meta.url))
/** Four times the watchdog timeout of the child program. */
const longMs = 2000
/** The child program prints a line at this interval. */
const beatMs = 100

async function start(command: readonly string[], ...args: string[]): Promise<ChildProcess> {
  const [file = '', ...rest] = [...command, process.execPath, program, ...args]
  const child = startOwned(file, rest, { stdio: ['ignore', 'pipe', 'ignore'] })
  await once(child.stdout!, 'data')
  return child
}

describe('a process with the thread watchdog', { concurrency: true }, () => {
  for (const [who, how] of [
    ['main', 'waits'],
    ['main', 'runs in circles'],
    ['worker', 'waits'],
    ['worker', 'runs in circles'],
  ] as const)
    it(`is killed if the ${who} thread hangs: it ${how}`, async () => {
      const { signal, stderr } = await runToEnd(process.execPath, [program, who, how], { timeoutMs: 30_000 })
      assert.equal(signal, 'SIGKILL')
      const line = JSON.parse(stderr.trim().split('\n').at(-1) ?? '')
      assert.deepEqual([line.part, line.thread === 'main'], ['watchdog', who === 'main'])
      assert.ok(line.silentMs >= 500, stderr)
      measure(`detection of a ${who} thread that ${how} (ms)`, line.silentMs, { below: 2000 })
    })

  it('is killed if a spinning worker delays every check with its messages', async () => {
    const args = [program, 'worker', 'floods the main thread']
    const { stderr } = await runToEnd(process.execPath, args, { timeoutMs: 30_000 })
    assert.equal(JSON.parse(stderr.trim().split('\n').at(-1) || '{}').part, 'watchdog')
  })

  const skip = skipWithout('root', 'unshare', 'prlimit')
  it('is killed even as PID 1 of a container, which ignores its own signals', {
    skip,
  }, async () => {
    const container = ['--pid', '--fork', '--mount-proc', process.execPath, program, 'main', 'waits']
    const { signal, stderr } = await runToEnd('unshare', container, { timeoutMs: 20_000 })
    assert.notEqual(signal, 'SIGKILL', 'that of the time-out')
    assert.match(stderr, /watchdog/)
  })

  it('keeps running after being suspended and resumed', async () => {
    const child = await start([])
    child.kill('SIGSTOP')
    await elapse(longMs, 'the suspension')
    child.kill('SIGCONT')
    let beats = 0
    child.stdout?.on('data', () => beats++)
    await eventually(() => beats >= longMs / beatMs || !isRunning(child), { timeoutMs: 30_000 })
    assert.ok(isRunning(child))
    await endBy(child, 'SIGKILL')
  })

  it('keeps running while the Node inspector is open', async () => {
    const child = await start(['env', 'NODE_OPTIONS=--inspect=127.0.0.1:0'], 'main', 'waits')
    await elapse(longMs, 'a stop at a breakpoint')
    assert.ok(isRunning(child))
    await endBy(child, 'SIGKILL')
  })
})

// This runs after the tests above, whose processes it would starve too.
describe('a process with the thread watchdog on an overloaded core', () => {
  it('keeps running while its main thread is CPU-starved', {
    skip: skipWithout('root', 'taskset', 'chrt'),
  }, async () => {
    const core = String(availableParallelism() - 1)
    const child = await start([])
    // A real-time process leaves other processes only the last 50 ms of each second.
    const greed = ['-c', core, 'chrt', '--fifo', '50', process.execPath, '-e', 'for(;;);']
    const greedy = startOwned('taskset', greed, { stdio: 'ignore' })
    // This ID pins only the main thread, so the second thread keeps running and observes the starvation.
    await runOrFail('taskset', ['--cpu-list', '--pid', core, String(child.pid)])
    await elapse(2 * longMs, 'the starvation')
    await endBy(greedy, 'SIGKILL')
    assert.ok(isRunning(child))
    await endBy(child, 'SIGKILL')
  })
})
