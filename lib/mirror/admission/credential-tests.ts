import { randomUUID } from 'node:crypto'
import { isDeepStrictEqual } from 'node:util'
import { type LookupAnswer, type LookupQuery, miss } from '../../base/core/lookup.ts'
import { upTo } from '../../base/system/within.ts'

/** Containerd responds to a challenge within milliseconds, unless its node is overloaded. */
const responseMs = 10_000
const maxPending = 1_024

/** Finds out whether the pull of the current request has credentials. Never rejects. */
export type TestCredentials = () => Promise<boolean>

interface PendingTest {
  readonly query: LookupQuery
  readonly resume: (hasCredentials: boolean) => Promise<LookupAnswer>
}

/**
 * Lets a lookup wait for the exchange of base/core/credential-test.ts. Containerd gets the challenge in response to its request, and the
 * lookup's result in response to the repetition. Both requests thus count as one attempt, and lead to one decision.
 */
export class CredentialTests {
  /** By challenge. */
  readonly #pending = new Map<string, PendingTest>()

  run(query: LookupQuery, lookUp: (test: TestCredentials) => Promise<LookupAnswer>): Promise<LookupAnswer> {
    const { token, ...request } = query
    if (token !== undefined) {
      // Containerd reuses the token for the further requests of its pull.
      const pending = this.#pending.get(token.challenge)
      return isDeepStrictEqual(pending?.query, request) && pending
        ? pending.resume(token.hasCredentials)
        : lookUp(async () => token.hasCredentials)
    }
    const response = Promise.withResolvers<LookupAnswer>()
    const answer = lookUp(async () => {
      if (this.#pending.size >= maxPending) return false
      const [challenge, result] = [randomUUID(), Promise.withResolvers<boolean>()]
      this.#pending.set(challenge, {
        query,
        resume(hasCredentials) {
          result.resolve(hasCredentials)
          return answer
        },
      })
      const detail = 'the mirror tests whether the pull has credentials'
      response.resolve({ ...miss(query.registry, 'private', detail), challenge })
      const hasCredentials = await upTo(responseMs, result.promise)
      this.#pending.delete(challenge)
      return hasCredentials === true
    })
    answer.then(response.resolve, response.reject)
    return response.promise
  }
}
