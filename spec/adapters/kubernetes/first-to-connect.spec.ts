import assert from 'node:assert/strict'
import { it, type TestContext } from 'node:test'
import { firstToConnect } from '../../../lib/adapters/kubernetes/first-to-connect.ts'

/** Lets three attempts begin, none of which has connected. */
function startHanging(t: TestContext) {
  t.mock.timers.enable({ apis: ['setInterval'] })
  const attempts: (PromiseWithResolvers<string> & { onConnect(): void; signal: AbortSignal })[] = []
  const result = firstToConnect((onConnect, signal) => {
    const outcome = Promise.withResolvers<string>()
    signal.addEventListener('abort', () => outcome.reject(new Error('superseded')))
    attempts.push({ ...outcome, onConnect, signal })
    return outcome.promise
  })
  t.mock.timers.tick(1000)
  function abortedAfterASecond(): boolean[] {
    t.mock.timers.tick(1000)
    return attempts.map(({ signal }) => signal.aborted)
  }
  return { attempts, result, abortedAfterASecond }
}

it('aborts the other attempts as soon as one connects, and waits for its response', async (t) => {
  const { attempts, result, abortedAfterASecond } = startHanging(t)
  attempts[1]?.onConnect()
  assert.deepEqual(abortedAfterASecond(), [true, false, true])
  attempts[1]?.resolve('response')
  assert.equal(await result, 'response')
})

it('ends all attempts after a failure', async (t) => {
  const { attempts, result, abortedAfterASecond } = startHanging(t)
  attempts[2]?.reject(new Error('refused'))
  await assert.rejects(result, /refused/)
  assert.deepEqual(abortedAfterASecond(), [true, true, false])
})
