import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { challengeHeader, parseToken, tokenFor } from '../../../lib/base/core/credential-test.ts'
import { type LookupAnswer, type LookupQuery, type Miss, miss } from '../../../lib/base/core/lookup.ts'
import { CredentialTests, type TestCredentials } from '../../../lib/mirror/admission/credential-tests.ts'

const queryOf = (tag: string): LookupQuery => ({
  registry: 'r.test',
  target: { kind: 'tag', repository: 'app', tag },
  from: 'containerd',
  head: true,
})

function setUp() {
  const tests = new CredentialTests()
  const results: boolean[] = []
  async function lookUp(test: TestCredentials): Promise<LookupAnswer> {
    results.push(await test())
    return miss('r.test', 'no-holder', `has credentials: ${results.at(-1)}`)
  }
  return { results, tests, request: (query: LookupQuery) => tests.run(query, lookUp) as Promise<Miss> }
}

describe('a lookup that tests for credentials', () => {
  for (const hasCredentials of [true, false])
    it(`decides once, and responds to the repeated request with the result ${hasCredentials}`, async () => {
      const { request, results } = setUp()
      const { challenge = '' } = await request(queryOf('1'))
      const answer = await request({ ...queryOf('1'), token: { challenge, hasCredentials } })
      assert.deepEqual([answer.miss, answer.challenge, results], ['no-holder', undefined, [hasCredentials]])
    })

  it("takes the result from the token of the pull's earlier request, and leaves that lookup alone", async () => {
    const { request, results, tests } = setUp()
    const { challenge = '' } = await request(queryOf('1'))
    const other = await tests.run(
      { ...queryOf('2'), token: { challenge, hasCredentials: true } },
      async (test) => miss('r.test', 'unknown-tag', String(await test())),
    )
    assert.deepEqual([other, results], [miss('r.test', 'unknown-tag', 'true'), []])
    await request({ ...queryOf('1'), token: { challenge, hasCredentials: false } })
    await request({ ...queryOf('1'), token: { challenge: 'unknown', hasCredentials: false } })
    assert.deepEqual(results, [false, false])
  })

  it('finds none if the client does not respond, or if too many tests are pending', async (t) => {
    t.mock.timers.enable({ apis: ['setTimeout'] })
    const { request, results } = setUp()
    const answers = await Array.fromAsync({ length: 1025 }, () => request(queryOf('1')))
    assert.deepEqual([answers.at(-1)?.challenge, results], [undefined, [false]])
    t.mock.timers.tick(10_000)
    await new Promise(setImmediate)
    assert.deepEqual([results.length, results.includes(true)], [1025, false])
    const { challenge = '' } = await request(queryOf('1'))
    await request({ ...queryOf('1'), token: { challenge, hasCredentials: true } })
    assert.equal(results.at(-1), true)
  })
})

it('a lookup without a test responds immediately, also with its error', async () => {
  const { tests } = setUp()
  const answer = miss('r.test', 'private', '')
  assert.equal(await tests.run(queryOf('1'), async () => answer), answer)
  await assert.rejects(tests.run(queryOf('1'), () => Promise.reject(new Error('broken'))))
})

describe('a token', () => {
  const { pathname } = new URL(/"(.*)"/.exec(challengeHeader('127.0.0.1:5000', 'a-1'))?.[1] ?? '')

  it('shows credentials only if it was requested with POST', () => {
    const after = (method: string, query = '') => parseToken(`Bearer ${tokenFor(method, pathname + query)}`)
    assert.deepEqual(after('POST'), { challenge: 'a-1', hasCredentials: true })
    assert.deepEqual(after('GET', '?scope=POST'), { challenge: 'a-1', hasCredentials: false })
  })

  it('exists only for the realm', () => {
    for (const [method, url] of [
      ['PUT', pathname],
      ['GET', `${pathname}.POST`],
      ['POST', `/v2${pathname}`],
      ['POST', '/v2/app/manifests/latest'],
      ['GET', '/v2/ab/manifests/latest'],
    ] as const)
      assert.equal(tokenFor(method, url), undefined, url)
    for (const header of [undefined, 'Bearer POST', 'Basic starling.a.POST'])
      assert.equal(parseToken(header), undefined)
  })
})
