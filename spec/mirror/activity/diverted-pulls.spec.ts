import assert from 'node:assert/strict'
import { it } from 'node:test'
import { diversionProblem } from '../../../lib/base/core/diversion.ts'
import type { FailedPulls } from '../../../lib/mirror/activity/failed-pulls.ts'
import { eventually } from '../../support/eventually.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'
import { declined, failuresWith, name, refused, registry } from './failures-with.ts'

const problem = diversionProblem(registry, 'https://store.test', 'a private address')

function assertNamesPolicy(failures: FailedPulls, cause: string | undefined): void {
  const [{ message, fix } = {}] = failures.problems()
  for (const text of [cause ?? '', `${message}; ${fix}`]) {
    assert.match(text, /store\.test .*destination policy.*replace https:.* enforce_destination_policy/i)
    assert.doesNotMatch(text, /secret|credentials|proxy|\bCA\b|push/i)
  }
}

it('names the destination policy for a name, in the error and in the status', async () => {
  const failures = failuresWith({ state: 'undecided', problem, isLate: true, isDiverted: true }, false)
  assertNamesPolicy(failures, (await failures.unresolved(name, declined())).cause)
})

it('names it for a download, until a later request meets no diversion', async () => {
  let found: string | undefined = problem
  const failures = failuresWith(refused, false, {}, { checkPart: async () => found })
  const part = { ...name, digest: fakeDigest('part'), isManifest: true }
  const other = { ...part, repository: 'other', digest: fakeDigest('other') }
  const isNamed = (one = part) => failures.causeOf(one)?.includes(problem) === true
  failures.unserved(part)
  await eventually(isNamed)
  found = undefined
  failures.unserved(part)
  assertNamesPolicy(failures, failures.causeOf(part))
  await eventually(() => !isNamed())
  failures.unserved(other)
  found = problem
  failures.unserved(part)
  await eventually(isNamed)
  assert.equal(isNamed(other), false)
})
