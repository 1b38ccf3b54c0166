import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Digest } from '../../../lib/base/core/digest.ts'
import { admit } from '../../../lib/mirror/admission/admit.ts'
import { assume } from '../../../lib/mirror/admission/questions.ts'

const [held, other] = ['sha256:a', 'sha256:b'] as [Digest, Digest]
const moved = { state: 'served', digest: other } as const
const down = { state: 'down', problem: '' } as const
const undecided = { state: 'undecided', problem: '' } as const
const refused = { state: 'refused', hasCredentials: false } as const
const needsLogin = { state: 'refused', hasCredentials: true } as const
const hidden = { state: 'missing', hasCredentials: true } as const

/** @param asked receives the name of each fact that the decision needs */
function decide(known: Record<string, never>, asked: string[] = []) {
  const {
    entry,
    isUnrestricted = false,
    isPull = true,
    mayRetry = true,
    hasUntriedCredentials,
    ...rest
  } = known
  const values = {
    isImport: false,
    hasPage: false,
    isWithdrawn: false,
    lastPull: known,
    check: { ...refused, hasLogin: true },
    firstCheck: known.check ?? { ...refused, hasLogin: true },
    hasTriedAll: !hasUntriedCredentials,
    ...rest,
  }
  const facts = new Proxy(values, {
    get: (_, name) => () => asked.push(name as string) && values[name as never],
  })
  return assume(
    admit({ isOpen: true, entry, held: known.held ?? [held], isUnrestricted, isPull, mayRetry }),
    facts as never,
  )
}

function table(title: string, common: object, rows: readonly [object, string][]) {
  describe(title, () => {
    for (const [facts, basis] of rows)
      it(`the basis is ${basis} with ${JSON.stringify(facts)}`, () =>
        assert.equal(decide({ ...common, ...facts }).basis, basis))
  })
}

table('at the first entry', { entry: 'first' }, [
  [{}, 'registry'],
  [{ held: [] }, 'cluster'],
  [{ check: { state: 'no-upstream' } }, 'cluster'],
  [{ check: { state: 'served', digest: held } }, 'unchanged'],
  [{ check: moved }, 'moved'],
  [{ check: moved, isImport: true }, 'import'],
  [{ check: moved, hasDownloadFailed: true }, 'moved'],
  [{ check: moved, acceptsOldBuild: true }, 'moved'],
  [{ check: moved, hasDownloadFailed: true, acceptsOldBuild: true }, 'unchecked'],
  [{ check: refused, hasDownloadFailed: true }, 'registry'],
  [{ check: { ...refused, page: other }, hasDownloadFailed: true }, 'unchecked'],
  [{ check: { ...down, isSilent: true }, hasDownloadFailed: true }, 'unchecked'],
  [{ check: refused, hasDownloadFailed: true, acceptsOldBuild: true, isUnrestricted: true }, 'registry'],
  [{ check: down }, 'registry'],
  [{ check: { ...refused, page: other }, hasPage: true }, 'unchecked'],
  [{ check: { ...refused, page: other }, hasPage: true, isUnrestricted: true }, 'registry'],
  [{ check: { ...down, isSilent: true }, hasUntriedCredentials: true }, 'unchecked'],
  [{ check: { ...down, isSilent: true, hasLogin: true }, hasUntriedCredentials: true }, 'registry'],
  [{ check: { ...down, isSilent: true } }, 'unchecked'],
])

table('at the second entry', { entry: 'second', isUnrestricted: true }, [
  [{}, 'registry'],
  [{ isUnrestricted: false }, 'unchecked'],
  [{ check: down }, 'unchecked'],
  [{ check: refused }, 'registry'],
  [{ check: { ...undecided, isLate: true, isDiverted: true } }, 'registry'],
  [{ check: refused, publicBy: 'served' }, 'unchecked'],
  [{ check: refused, publicBy: 'served', hasUntriedCredentials: true }, 'registry'],
  [{ check: refused, publicBy: 'served', hasUntriedCredentials: true, mayRetry: false }, 'unchecked'],
  [{ check: refused, publicBy: 'served', hasUntriedCredentials: true, isPull: false }, 'unchecked'],
  [{ check: { ...down, limit: {} }, hasUntriedCredentials: true }, 'registry'],
  [{ check: undecided, recheck: down, hasUntriedCredentials: true }, 'unchecked'],
  [{ check: { ...undecided, isLate: true }, recheck: down, hasUntriedCredentials: true }, 'registry'],
  [{ check: down, isWithdrawn: true }, 'registry'],
])

for (const [check, hasTimedOut, expected] of [
  [{ ...refused, refusedBy: 'registry', hasLogin: true }, true, true],
  [{ ...down, hasLogin: true }, false, true],
  [{ ...refused, refusedBy: 'registry' }, false, false],
  [refused, false, true],
  [hidden, false, true],
  [undecided, false, true],
  [undecided, true, false],
  [down, false, false],
  [moved, false, false],
] as const)
  it(`a ${hasTimedOut ? 'timeout' : 'failure'} ${expected ? 'may be' : 'is not'} due to credentials after ${JSON.stringify(check)}`, () =>
    assert.equal(
      decide({ entry: 'second', check, hasTimedOut, hasUntriedCredentials: true } as never).basis,
      expected ? 'registry' : 'unchecked',
    ))

it('a confirmed tag needs neither the pods nor the choice of a build, and a failed one no further request', () => {
  const factsFor = (known: object) => {
    const asked: string[] = []
    decide(known as never, asked)
    return asked
  }
  assert.deepEqual(factsFor({ entry: 'first', check: moved }), ['isImport', 'lastPull', 'check', 'hasPage'])
  assert.deepEqual(factsFor({ entry: 'second', check: down }), [
    'isImport',
    'firstCheck',
    'hasTimedOut',
    'isWithdrawn',
  ])
})

table('without a second entry', {}, [
  [{ check: down }, 'unchecked'],
  [{ check: { ...down, hasLogin: true }, hasUntriedCredentials: true }, 'unchecked'],
  [{ check: undecided, publicBy: 'served' }, 'registry'],
  [{ check: undecided, publicBy: 'import' }, 'unchecked'],
  [{ check: { ...undecided, isLate: true }, publicBy: 'import' }, 'registry'],
  [{ check: hidden }, 'registry'],
  [{ check: hidden, publicBy: 'served' }, 'unchecked'],
  [{ check: { ...hidden, hasCredentials: false } }, 'unchecked'],
  [{ check: refused }, 'registry'],
  [{ check: refused, publicBy: 'served' }, 'unchecked'],
  [{ check: { ...refused, isServedLater: true }, publicBy: 'served' }, 'registry'],
  [{ check: needsLogin, publicBy: 'import' }, 'unchecked'],
  [{ check: needsLogin, publicBy: 'served' }, 'registry'],
  [{ check: needsLogin, publicBy: 'served', isRetry: true }, 'unchecked'],
  [{ check: needsLogin, publicBy: 'setting', isRetry: true }, 'registry'],
])

it("a prediction makes a check of its own, and the second entry needs no earlier pull's outcome", () => {
  const asked: string[] = []
  decide({ entry: 'second', isPull: false } as never, asked)
  decide({ entry: 'second', isUnrestricted: true, check: refused } as never, asked)
  assert.deepEqual([asked.includes('firstCheck'), asked.includes('lastPull')], [false, false])
})

it('after a failed download, only a build that the registry still names counts as replaced', () => {
  const isReplaced = (check: object) =>
    decide({ entry: 'first', check, hasDownloadFailed: true } as never).isReplaced
  assert.deepEqual([moved, { ...down, isSilent: true }].map(isReplaced), [true, undefined])
})
