import assert from 'node:assert/strict'
import { it } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { expiryCheck } from '../../../lib/images/keep/expiry.ts'
import { keptCopy } from '../../support/fixtures.ts'

for (const [title, isRegistryUp, expected] of [
  ['is up', async () => true, true],
  ['is down', async () => false, false],
  ['cannot be checked', () => Promise.reject(new Error('no hosts')), false],
] as const)
  it(`a copy ${expected ? 'may expire' : 'stays'} while its registry ${title}, and an old result counts for nothing`, async (t) => {
    let nowMs = 0
    const onUp = t.mock.fn()
    const mayExpire = expiryCheck(isRegistryUp, { monotonicMs: () => nowMs, wallMs: () => 0 }, onUp)
    assert.equal(mayExpire(keptCopy()), false)
    await setImmediate()
    assert.deepEqual([mayExpire(keptCopy()), onUp.mock.callCount()], [expected, Number(expected)])
    assert.equal(mayExpire(keptCopy({ registry: 'other.test' })), false)
    nowMs = 30_000
    assert.equal(mayExpire(keptCopy()), false)
    assert.equal(mayExpire(keptCopy({ isImport: true })), true)
  })
