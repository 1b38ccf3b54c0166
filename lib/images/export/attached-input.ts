// The stream of `kubectl exec` can drop the output that is in transit when its command exits, and still report success. So the plugin
// keeps standard input open, and the command runs until the plugin acknowledges the archive.

import type { Readable } from 'node:stream'
import { upTo } from '../../base/system/within.ts'

/** The connections buffer some tens of megabytes, which a link of 1 Mbit/s delivers in this time. */
const acknowledgementTimeoutMs = 600_000

/**
 * The plugin's input: a list of images, and then one byte as the acknowledgement.
 * Disposal closes the input, which would otherwise keep the process running.
 */
export function attachedInput(input: Readable, listBytes: number) {
  const chunks: AsyncIterator<Uint8Array> = input[Symbol.asyncIterator]()
  async function* readList() {
    for (let leftBytes = listBytes; leftBytes > 0;) {
      const { done, value } = await chunks.next()
      if (done) throw new Error(`it ended after ${listBytes - leftBytes} of ${listBytes} bytes`)
      yield value.subarray(0, leftBytes)
      leftBytes -= value.length
    }
  }
  return {
    list: readList(),
    /** Call it after reading the list. Also resolves if the input ends or fails, or after a timeout. */
    async acknowledged() {
      await upTo(acknowledgementTimeoutMs, chunks.next())
    },
    [Symbol.dispose]: () => void input.destroy(),
  }
}
