import { syncBuiltinESMExports } from 'node:module'
import { after, before, mock } from 'node:test'

const stepMs = 5

/**
 * Replaces this thread's timers and `performance.now` with a clock that advances by at most 5 ms per turn of the event loop.
 * It stops while the thread computes or waits for a CPU, so a short timeout between two sockets of this thread expires only if
 * the other end is really silent. It does not help against a slow process or worker at the other end.
 */
export function startLoopTime(): Disposable {
  let nowMs = Math.ceil(performance.now())
  const driver = setInterval(() => {
    nowMs += stepMs
    mock.timers.tick(stepMs)
  }, stepMs)
  mock.timers.enable({ apis: ['setTimeout', 'setInterval'] })
  syncBuiltinESMExports()
  performance.now = () => nowMs
  return {
    [Symbol.dispose]() {
      Reflect.deleteProperty(performance, 'now')
      mock.timers.reset()
      syncBuiltinESMExports()
      clearInterval(driver)
    },
  }
}

/** Applies `startLoopTime` to the current file or suite. */
export function useLoopTime(): void {
  const undo = new DisposableStack()
  before(() => void undo.use(startLoopTime()))
  after(() => undo.dispose())
}
