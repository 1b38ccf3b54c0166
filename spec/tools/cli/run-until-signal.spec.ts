import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { describe, it } from 'node:test'
import { fatalReason } from '../../../lib/tools/host-installer/machine.ts'

const moduleOf = (path: string) => JSON.stringify(new URL(`../../../lib/${path}`, import.meta.url).href)

interface Run {
  readonly code: number | null
  readonly messages: readonly string[]
  readonly lines: readonly Record<string, unknown>[]
}

/** Runs `start` in a child process, and sends each signal after its trigger message is logged. */
async function run(
  start: string,
  signals: readonly (readonly [says: string, signal: NodeJS.Signals])[],
): Promise<Run> {
  const program = `
    import { once } from 'node:events'
    import { setImmediate as nextTurn } from 'node:timers/promises'
    import { createLogger } from ${moduleOf('base/system/logger.ts')}
    import { runUntilSignal } from ${moduleOf('tools/cli/run-until-signal.ts')}
    import { exitCodeOf } from ${moduleOf('tools/cli/context.ts')}
    import { StarlingError } from ${moduleOf('base/core/errors.ts')}
    const log = createLogger({ level: 'info' })
    const code = await runUntilSignal({ log, graceMs: 1000, exitCodeOf, start: async () => { ${start} } })
    log.flush()
    process.exit(code)`
  const child = spawn(process.execPath, ['--input-type=module', '--eval', program], {
    stdio: ['ignore', 'inherit', 'pipe'],
  })
  const waiting = [...signals]
  let text = ''
  child.stderr.setEncoding('utf8').on('data', (part: string) => {
    text += part
    const [next] = waiting
    if (next !== undefined && text.includes(`"msg":"${next[0]}"`)) {
      waiting.shift()
      child.kill(next[1])
    }
  })
  const [code] = (await once(child, 'close')) as [number | null]
  const lines = text
    .split('\n')
    .filter((line) => line !== '')
    .map((line) => JSON.parse(line) as Record<string, unknown>)
  return { code, lines, messages: lines.map((line) => String(line.msg)) }
}

const node = "log.info({}, 'up'); return { stop: async () => { await nextTurn(); log.info({}, 'stopping') } }"

describe('a node in the foreground', () => {
  for (const signal of ['SIGTERM', 'SIGINT'] as const) {
    it(`stops on ${signal} and exits with code 0`, async () => {
      const { code, messages } = await run(node, [['up', signal]])
      assert.equal(code, 0)
      assert.deepEqual(messages, ['up', 'stopping the node', 'stopping', 'the node has stopped'])
    })
  }

  it('handles a signal during startup', async () => {
    const slow = `log.info({}, 'soon'); await once(process, 'SIGTERM'); ${node}`
    const { code, messages } = await run(slow, [['soon', 'SIGTERM']])
    assert.equal(code, 0)
    assert.deepEqual(messages, ['soon', 'stopping the node', 'up', 'stopping', 'the node has stopped'])
  })

  it('exits immediately on a second signal', async () => {
    const stuck = "log.info({}, 'up'); return { stop: () => new Promise(() => {}) }"
    const { code, messages } = await run(stuck, [
      ['up', 'SIGTERM'],
      ['stopping the node', 'SIGTERM'],
    ])
    assert.equal(code, 143)
    assert.equal(messages.at(-1), 'received a second signal; exiting immediately')
  })

  it('logs SIGHUP and keeps running', async () => {
    const { code, messages } = await run(node, [
      ['up', 'SIGHUP'],
      ['received SIGHUP; reloading files', 'SIGTERM'],
    ])
    assert.equal(code, 0)
    assert(messages.includes('received SIGHUP; reloading files'))
  })

  it('logs a startup failure in one line with its error code', async () => {
    const { code, lines } = await run("throw new StarlingError('PORT_IN_USE', 'taken', { hint: 'move' })", [])
    assert.equal(code, 1)
    assert.equal(lines.length, 1)
    assert.deepEqual([lines[0]?.code, lines[0]?.reason], ['PORT_IN_USE', 'taken; move'])
  })

  it('logs a startup failure that starling install recognizes regardless of its wording', async () => {
    const startedMs = Date.now()
    const { lines } = await run("throw new StarlingError('PORT_IN_USE', 'taken')", [])
    const journal = `${JSON.stringify({ ...lines[0], msg: 'reworded' })}\nstarling.service: Failed.\n`
    assert.equal(fatalReason(journal, startedMs), 'taken')
    assert.equal(fatalReason(journal, Date.now() + 1), undefined, 'an earlier failure is ignored')
  })

  for (const [what, start] of [
    ['an uncaught exception', `setTimeout(() => { throw new Error('boom') }, 10); ${node}`],
    ['an unhandled rejection', `void nextTurn().then(() => { throw new Error('boom') }); ${node}`],
  ] as const) {
    it(`logs one line and exits with code 1 on ${what}`, async () => {
      const { code, lines } = await run(start, [])
      const last = lines.at(-1)
      assert.equal(code, 1)
      assert.deepEqual([last?.msg, last?.error], ['exiting after an unexpected error', { message: 'boom' }])
      assert(!JSON.stringify(lines).includes('\\n'), 'a stack trace')
    })
  }
})
