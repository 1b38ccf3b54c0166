import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { classify } from '../../../lib/adapters/upstream/classify.ts'
import type { HostResponse } from '../../../lib/adapters/upstream/host-response.ts'

const host = { url: 'https://a.test/v2' }
const statuses = Array.from({ length: 900 }, (_, index) => 100 + index)

/** Returns the outcome, or the cause of an outage. */
function resultOf(...responses: (number | Omit<HostResponse, 'host'>)[]): string {
  const found = classify(
    responses.map((one) => (typeof one === 'number' ? { host, status: one } : { host, ...one })),
  )
  return found.outcome === 'outage' ? found.cause : found.outcome
}

describe('the classification of responses', () => {
  it('takes every status for a refusal, except those that are known to mean something else', () => {
    const { refused = [], down = [], ...rest } = Object.groupBy(statuses, (status) => resultOf(status))
    assert.deepEqual(rest, {
      served: [200],
      missing: [404, 410],
      'rate-limit': [420, 429, 509],
      obstructed: [407, 421, 425, 505, 511],
    })
    assert.deepEqual(
      down.filter((status) => status < 500 || status > 599),
      [408],
    )
    assert.ok(refused.every((status) => status < 500 || status > 599))
  })

  it('lets no other host turn a refusal or a 404 into an outage', () => {
    for (const status of statuses.filter((one) => one !== 200))
      for (const denial of [401, 404, 412])
        for (const result of [resultOf(denial, status), resultOf(status, denial)])
          assert.ok(result === 'refused' || result === 'missing', `${denial} and ${status}`)
  })

  it('finds a registry down only if every host fails for any client', () => {
    assert.equal(
      resultOf({ status: 404, isUnrouted: true }, { status: 'timeout', failure: 'unreachable' }),
      'down',
    )
    assert.equal(resultOf(503, 429), 'rate-limit')
    for (const failure of ['tls', 'proxy'] as const)
      assert.equal(resultOf(503, { status: 'error', failure }), 'obstructed')
  })
})
