/** Leaves garbage in a worker and holes in malloc's arenas. Prints a JSON line for the burst and for each release. */
import { once } from 'node:events'
import { isMainThread, parentPort, Worker } from 'node:worker_threads'
import type { Logger } from '../../../../lib/base/core/ports.ts'
import { anonymousBytes } from '../../../../lib/base/system/memory/allocator.ts'
import { limitCompiledCode, releaseMemoryWhenQuiet } from '../../../../lib/base/system/memory/release.ts'
import { followMemoryRelease } from '../../../../lib/base/system/memory/workers.ts'

const print = (line: object) => process.stdout.write(`${JSON.stringify(line)}\n`)

if (isMainThread) {
  if (process.argv[2] === 'no-ffi') {
    const load = process.getBuiltinModule
    process.getBuiltinModule = (id: string) => (id === 'node:ffi' ? undefined : load(id)) as never
  }
  releaseMemoryWhenQuiet({ debug: (fields: object) => void print(fields) } as unknown as Logger, 1000)
  const worker = new Worker(import.meta.filename)
  await once(worker, 'message')
  limitCompiledCode()
  print({ burstBytes: anonymousBytes() })
  process.stdin.once('data', () => worker.postMessage('done'))
} else {
  // 48 MiB in blocks below malloc's mmap threshold. The survivors keep an arena from shrinking at its end.
  let blocks = Array.from({ length: 768 }, () => Buffer.alloc(65_536, 1))
  let isBusy = true
  followMemoryRelease(() => isBusy)
  parentPort?.on('message', () => {
    blocks = blocks.filter((_, index) => index % 16 === 15)
    isBusy = false
  })
  parentPort?.postMessage('ready')
}
