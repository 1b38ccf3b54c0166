import { performance } from 'node:perf_hooks'
import { setFlagsFromString } from 'node:v8'
import type { Logger } from '../../core/ports.ts'
import { every } from '../ticker.ts'
import { anonymousBytes, findTrim } from './allocator.ts'
import { requestCollection } from './collection.ts'
import { codeMaxAgeMs, ReleaseSchedule, tickMs } from './release-schedule.ts'
import { leadWorkers } from './workers.ts'

/** A quiet process uses less than this share of a core. */
const quietCpuShare = 0.1
/** A starved process also uses little CPU time, but its event loop is rarely idle. */
const quietLoopShare = 0.25
/** Outside a release, code survives the pauses between pulls. */
const busyCodeMaxAgeMs = 600_000

/**
 * Makes V8 keep less compiled code. Call it after the workers have started, because any changed flag invalidates the cached code
 * of Node.js's own modules, and only if Starling owns the process.
 */
export function limitCompiledCode(): void {
  // Baseline machine code takes 4 to 10 MiB. Hot functions still reach the optimizing compilers.
  setFlagsFromString('--no-sparkplug')
  // A deployment runs thousands of functions a few hundred times each, and optimizing those costs more CPU time than it saves.
  // V8's defaults are 400 and 3,000 calls. The thresholds for long loops stay unchanged.
  setFlagsFromString('--invocation-count-for-maglev=8000')
  setFlagsFromString('--invocation-count-for-turbofan=40000')
  setFlagsFromString('--flush-baseline-code')
  setFlagsFromString('--flush-code-based-on-time')
  setShrinking(false)
}

/** Makes collections compact the heap and discard code early. That would slow transfers, so it is on only during a release. */
function setShrinking(isOn: boolean): void {
  setFlagsFromString(isOn ? '--optimize-for-size' : '--no-optimize-for-size')
  setFlagsFromString(`--bytecode-old-time=${(isOn ? codeMaxAgeMs : busyCodeMaxAgeMs) / 1000}`)
}

/**
 * Returns memory to the kernel whenever the node has become quiet. It changes V8's flags, so call it only if Starling owns
 * the process. Call it on the main thread, before starting workers.
 */
export function releaseMemoryWhenQuiet(log: Logger, intervalMs = tickMs): void {
  const schedule = new ReleaseSchedule()
  const workers = leadWorkers()
  const isIdle = watchLoad()
  let trim: (() => void) | undefined
  let isCollecting = false

  every(intervalMs, () => {
    const wasServing = workers.takeBusy()
    // On a slow machine, the collection itself counts as load.
    const isQuiet = (isIdle() || isCollecting) && !wasServing
    const step = schedule.tick(isQuiet, anonymousBytes())
    if (isCollecting !== (step === 'collect')) setShrinking(!isCollecting)
    isCollecting = step === 'collect'
    if (step === 'collect') {
      workers.collect()
      requestCollection()
    } else if (step === 'trim') {
      trim ??= findTrim()
      trim?.()
      log.debug({ anonymousBytes: anonymousBytes(), trimmed: trim !== undefined }, 'released memory')
    }
  })
}

/** Returns a function that reports whether the process was nearly idle since the previous call. */
function watchLoad(): () => boolean {
  let cpu = process.cpuUsage()
  let loop = performance.eventLoopUtilization()
  return () => {
    const { user, system } = process.cpuUsage(cpu)
    const { idle, active, utilization } = performance.eventLoopUtilization(loop)
    cpu = process.cpuUsage()
    loop = performance.eventLoopUtilization()
    return (user + system) / 1000 < quietCpuShare * (idle + active) && utilization < quietLoopShare
  }
}
