import assert from 'node:assert/strict'
import { it } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { registryStates } from '../../../lib/images/keep/registry-states.ts'
import { keptCopy } from '../../support/fixtures.ts'

for (const [title, check, state, duringNext, changes] of [
  ['is up counts as unknown', async () => 'up' as const, 'up', undefined, 2],
  ['is down stays down', async () => 'down' as const, 'down', 'down', 1],
  ['cannot be checked stays down', () => Promise.reject(new Error('no hosts')), 'down', 'down', 1],
] as const)
  it(`a registry that ${title} during its next check`, async (t) => {
    let nowMs = 0
    const onChange = t.mock.fn()
    const stateOf = registryStates(check, { monotonicMs: () => nowMs, wallMs: () => 0 }, onChange)
    assert.equal(stateOf(keptCopy()), undefined)
    await setImmediate()
    assert.equal(stateOf(keptCopy()), state)
    nowMs = 30_000
    assert.equal(stateOf(keptCopy()), duringNext)
    await setImmediate()
    assert.equal(onChange.mock.callCount(), changes)
    assert.equal(stateOf(keptCopy({ registry: 'other.test' })), undefined)
  })

it('checks one repository of each registry at a time, and none twice', async (t) => {
  const check = t.mock.fn((_image: unknown) => new Promise<never>(() => {}))
  let nowMs = 0
  const stateOf = registryStates(check, { monotonicMs: () => nowMs, wallMs: () => 0 }, () => {})
  for (nowMs of [0, 60_000])
    for (const fields of [{}, { repository: 'other' }, { registry: 'other.test' }]) stateOf(keptCopy(fields))
  await setImmediate()
  assert.equal(check.mock.callCount(), 2)
})
