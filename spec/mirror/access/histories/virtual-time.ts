import { syncBuiltinESMExports } from 'node:module'
import { mock } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { WaitTimeoutError } from '../../../support/eventually.ts'

const startMs = 1e12
const stepMs = 100
/** The kubelet cancels a pull that makes no progress for this long. */
const hangMs = 300_000
const realTimeout = setTimeout

const usesDisk = () => process.getActiveResourcesInfo().some((name) => /^(?:FSReq|CloseReq)/.test(name))

/** Resolves once all running work waits for a timer. The disk takes no virtual time, so its speed changes no history. */
async function idle(): Promise<void> {
  for (await setImmediate(); usesDisk(); await setImmediate())
    await new Promise((resolve) => realTimeout(resolve, 1))
}

/** Replaces this thread's timers and clocks, so that the nodes run their own periodic work and timeouts. */
export function startVirtualTime() {
  mock.timers.enable({ apis: ['setTimeout', 'setInterval', 'Date'], now: startMs })
  syncBuiltinESMExports()
  performance.now = () => Date.now() - startMs
  return {
    clock: { monotonicMs: () => Date.now() - startMs, wallMs: () => Date.now() },
    idle,
    tick: (durationMs: number) => mock.timers.tick(durationMs),
    /** Lets time pass while the work waits for a timer. */
    async run<T>(work: Promise<T>): Promise<T> {
      let isSettled = false
      const settled = work.finally(() => {
        isSettled = true
      })
      settled.catch(() => {})
      for (const endMs = Date.now() + hangMs; Date.now() < endMs;) {
        await idle()
        await setImmediate()
        if (isSettled) return settled
        if (!usesDisk()) mock.timers.tick(stepMs)
      }
      throw new WaitTimeoutError(hangMs, 'the node responds')
    },
    [Symbol.dispose]() {
      Reflect.deleteProperty(performance, 'now')
      mock.timers.reset()
      syncBuiltinESMExports()
    },
  }
}

export type VirtualTime = ReturnType<typeof startVirtualTime>
