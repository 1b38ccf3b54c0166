import assert from 'node:assert/strict'
import { test } from 'node:test'
import { parseConfig } from '../../../lib/base/config/config-file.ts'
import { isSmallMachine } from '../../../lib/base/system/machine-size.ts'

const gib = 2 ** 30

test('a machine with at most two CPUs or less than 2 GiB counts as small', () => {
  assert.equal(isSmallMachine(2, 8 * gib), true)
  assert.equal(isSmallMachine(3, gib), true)
  assert.equal(isSmallMachine(3, 2 * gib), false)
})

test('a small machine defaults to one registry thread', () => {
  const workers = (text: string, small: boolean) =>
    parseConfig(text, '/c.yaml', { hostname: 'a', small }).registry.workers
  assert.deepEqual([workers('{}', true), workers('{}', false)], [1, 2])
  assert.equal(workers('registry: {workers: 3}', true), 3)
})
