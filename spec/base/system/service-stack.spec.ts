import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ServiceStack } from '../../../lib/base/system/service-stack.ts'
import { recordingLog } from '../../support/fake-cluster.ts'

test('all services stop in reverse order, even if one fails to start or stop', async () => {
  const log = recordingLog()
  const stack = new ServiceStack(log)
  const events: string[] = []
  const part = (name: string, fails?: 'start' | 'stop') => ({
    async start() {
      events.push(`start ${name}`)
      if (fails === 'start') throw new Error(`no ${name}`)
    },
    async stop() {
      events.push(`stop ${name}`)
      if (fails === 'stop') throw new Error(`${name} hangs`)
    },
  })
  await assert.rejects(stack.start(part('a'), part('b', 'stop'), part('c', 'start'), part('d')), /no c/)
  await stack.stop()
  await stack.stop()
  assert.deepEqual(events, ['start a', 'start b', 'start c', 'stop c', 'stop b', 'stop a'])
  assert.equal(log.lines.filter(({ level }) => level === 'warn').length, 1)
})
