import assert from 'node:assert/strict'
import { EventEmitter } from 'node:events'
import { IncomingMessage } from 'node:http'
import { Socket } from 'node:net'
import { buffer } from 'node:stream/consumers'
import { it, mock } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { lendBody } from '../../../lib/adapters/upstream/blob-request.ts'
import type { UpstreamEvents } from '../../../lib/adapters/upstream/upstream-events.ts'

it('a download reports its bytes, and loses none if the caller reads late', async () => {
  const sent = new IncomingMessage(new Socket())
  sent.push('layer')
  sent.push(null)
  const onDownloaded = mock.fn()
  const events: UpstreamEvents = new EventEmitter()
  events.on('downloaded', onDownloaded)
  const body = await lendBody(async (consume) => consume(sent), undefined, events)
  await setImmediate()
  assert.equal(String(await buffer(body ?? assert.fail())), 'layer')
  assert.deepEqual(
    onDownloaded.mock.calls.map((call) => call.arguments),
    [[5]],
  )
})
