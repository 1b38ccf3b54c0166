// Preloaded with `--import` into every thread of a node, this module appends one letter for each costly event to a file
// named after the process: `m` for a message to another thread, `g` for a gRPC call.

import { subscribe } from 'node:diagnostics_channel'
import { openSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { MessagePort } from 'node:worker_threads'

const file = openSync(join(process.env.EVENTS_DIR ?? '', String(process.pid)), 'a')

subscribe('http2.client.stream.created', () => writeSync(file, 'g'))

const { postMessage } = MessagePort.prototype
MessagePort.prototype.postMessage = function (this: MessagePort, ...message: unknown[]) {
  writeSync(file, 'm')
  Reflect.apply(postMessage, this, message)
}
