import assert from 'node:assert/strict'
import { test } from 'node:test'
import { reserveAddress } from './network.ts'

test('two users that start at the same subnet reserve different addresses', async () => {
  // A second instance of the module has the same process ID, but its own state.
  const other: typeof import('./network.ts') = await import(`${import.meta.resolve('./network.ts')}?other`)
  const addresses = [reserveAddress(), other.reserveAddress(), reserveAddress(), other.reserveAddress()]
  assert.equal(new Set(addresses).size, addresses.length)
})
