import { readdirSync, readFileSync, readlinkSync } from 'node:fs'
import { ignoreErrors } from '../../core/errors.ts'
import { threadCpuTimes } from '../cpu-wait.ts'
import type { ThreadTimes } from './silence.ts'

const folder = '/proc/self/task'

function read(id: number, file: string): string {
  return readFileSync(`${folder}/${id}/${file}`, 'latin1')
}

/**
 * Returns the kernel ID of the calling thread.
 * @throws Error if /proc is unavailable
 */
export function ownThreadId(): number {
  return Number(readlinkSync('/proc/thread-self').split('/').at(-1))
}

/** Returns a thread's start time, which detects reused IDs, or undefined if the thread has exited. */
export function threadStartTicks(id: number): number | undefined {
  return ignoreErrors(() => Number(statOf(id)[19]))
}

export function threadName(id: number): string {
  return id === process.pid ? 'main' : read(id, 'comm').trim()
}

/**
 * Reads the scheduler statistics of all threads in this process.
 * @throws Error if /proc does not provide them
 */
export function readThreads(): Map<number, ThreadTimes> {
  const threads = new Map<number, ThreadTimes>()
  for (const entry of readdirSync(folder)) {
    const id = Number(entry)
    if (threadStartTicks(id) === undefined) continue
    const times = threadCpuTimes(`${folder}/${id}`)
    threads.set(id, { state: statOf(id)[0] ?? '', ...times })
  }
  return threads
}

/** Whether the Node inspector is active or a ptrace debugger is attached. */
export function isDebugged(): boolean {
  if (!/^TracerPid:\t0$/m.test(readFileSync('/proc/self/status', 'latin1'))) return true
  return readdirSync(folder).some((id) => /^InspectorIo/.test(read(Number(id), 'comm')))
}

/**
 * Returns the fields of proc_pid_stat(5) from the third onward. The second is a name that may contain any character.
 */
function statOf(id: number): string[] {
  const text = read(id, 'stat')
  return text.slice(text.lastIndexOf(')') + 2).split(' ')
}
