import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { setImmediate as settle } from 'node:timers/promises'
import { runConcurrently } from './schedule.ts'

describe('the scheduling of spec files', () => {
  it('exceeds the minimum only while cores are idle, and never the maximum', async () => {
    const running = new Map<string, () => void>()
    let reportIdle = () => {}
    const results = runConcurrently(
      ['a', 'b', 'c', 'd', 'e'],
      { min: 2, max: 3 },
      (file) => new Promise<string>((resolve) => running.set(file, () => resolve(file))),
      (onIdle) => {
        reportIdle = onIdle
        return new DisposableStack()
      },
    )
    const finish = async (file: string) => {
      running.get(file)?.()
      running.delete(file)
      await settle()
    }
    assert.deepEqual([...running.keys()], ['a', 'b'])
    reportIdle()
    reportIdle()
    assert.deepEqual([...running.keys()], ['a', 'b', 'c'])
    await finish('b')
    assert.deepEqual([...running.keys()], ['a', 'c'])
    await finish('c')
    assert.deepEqual([...running.keys()], ['a', 'd'])
    for (const file of ['a', 'd', 'e']) await finish(file)
    assert.deepEqual(await results, ['b', 'c', 'a', 'd', 'e'])
  })

  it('ends immediately without files', async () => {
    assert.deepEqual(await runConcurrently([], { min: 2, max: 3 }, () => assert.fail()), [])
  })
})
