import assert from 'node:assert/strict'
import { it } from 'node:test'
import { longSilences } from '../../../lib/node/status/silent-endpoints.ts'

it('suggests blocking a registry after a day of its own silence, and keeps the other blocks', () => {
  const suggestsBlock = (url: string, hours: number) =>
    longSilences([{ registry: 'docker.io', url, forMs: hours * 3_600_000 }], ['quay.io']).map(({ message }) =>
      message.includes('["quay.io","docker.io"]'),
    )
  assert.deepEqual(suggestsBlock('https://registry-1.docker.io/v2', 23), [])
  assert.deepEqual(suggestsBlock('https://registry-1.docker.io/v2', 24), [true])
  assert.deepEqual(suggestsBlock('https://cache.test/v2', 24), [false])
})
