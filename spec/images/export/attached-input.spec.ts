import assert from 'node:assert/strict'
import { PassThrough } from 'node:stream'
import { text } from 'node:stream/consumers'
import { it } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { attachedInput } from '../../../lib/images/export/attached-input.ts'

it('reads the list from an open input, and then waits for a byte or its end', async () => {
  for (const list of ['', 'app:1\n']) {
    for (const acknowledge of [(to: PassThrough) => to.write('\n'), (to: PassThrough) => to.end()]) {
      const input = new PassThrough()
      using attached = attachedInput(input, list.length)
      input.write(list)
      assert.equal(await text(attached.list), list)
      const acknowledged = attached.acknowledged()
      assert.equal(await Promise.race([acknowledged, setImmediate('waiting')]), 'waiting')
      acknowledge(input)
      await acknowledged
    }
  }
})

it('rejects a truncated list', async () => {
  using attached = attachedInput(new PassThrough().end('app:1'), 12)
  await assert.rejects(text(attached.list))
})
