import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { hangs, type Respond, serves, setUp, status } from './checked-hosts.ts'

const silent = { state: 'down', isSilent: true }

describe('the check of a tag', { concurrency: true }, () => {
  /** Like a cache that waits for its upstream, it responds immediately only at its API root. */
  const busy =
    (respond: Respond): Respond =>
    (...request) =>
      (request[1].url === '/v2/' ? status(200) : respond)(...request)

  it('a busy cache gets one request for the tag, and causes neither a probe nor a hint', async (t) => {
    const { check, client, requests, probes } = await setUp(t, [
      busy((...request) => setTimeout(serves, 3_100, ...request)),
    ])
    client.events.on('stall', assert.fail)
    assert.equal((await check()).state, 'served')
    assert.deepEqual([requests, probes], [['0 HEAD /v2/team/web/manifests/main', '0 GET /v2/'], []])
  })

  for (const outcome of ['responded', 'timeout'] as const)
    it(`a cache that stays busy is probed before it can count as silent: ${outcome}`, async (t) => {
      const { check, containerd } = await setUp(t, [busy(hangs)])
      containerd.push(outcome)
      assert.partialDeepStrictEqual(await check(), outcome === 'timeout' ? silent : { state: 'undecided' })
    })
})
