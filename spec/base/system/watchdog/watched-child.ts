/**
 * A program with a watchdog and a worker thread. The arguments select which thread hangs (`main` or `worker`)
 * and how. Without arguments, it keeps running.
 */

import { isMainThread, parentPort, Worker, workerData } from 'node:worker_threads'
import { startWatchdog, watchOthers } from '../../../../lib/base/system/watchdog/watchdog.ts'
import { elapse } from '../../../support/elapse.ts'

const [who = '', how] = isMainThread ? process.argv.slice(2) : (workerData as string[])

const block = (forMs?: number) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, forMs)

if (isMainThread) {
  startWatchdog({ intervalMs: 50, limitMs: 500 })
  // Node.js handles up to 1,000 messages between two runs of the timers, which makes every check late.
  new Worker(new URL(import.meta.url), { workerData: [who, how] }).on('message', () => block(0.2))
} else watchOthers()

setInterval(() => isMainThread && who === '' && process.stdout.write('running\n'), 100)
await elapse(100, 'normal operation before the hang')
if (isMainThread) process.stdout.write('ready\n')
if (who === (isMainThread ? 'main' : 'worker')) {
  if (how === 'waits') block()
  for (let sent = 0, beganMs = performance.now(); ;)
    if (how === 'floods the main thread' && sent < 5 * (performance.now() - beganMs))
      parentPort?.postMessage(sent++)
}
