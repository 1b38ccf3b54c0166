import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Digest } from '../../../../lib/base/core/digest.ts'
import {
  decideTag,
  mayDependOnCredentials,
  type TagDecision,
  type TagFacts,
} from '../../../../lib/mirror/tags/rules/tag-decision.ts'

const [held, other] = ['sha256:a', 'sha256:b'] as [Digest, Digest]
const usual = { held: [held], isImport: false, entry: undefined, publicBy: undefined, isUnrestricted: false }
const moved = { state: 'served', digest: other } as const
const down = { state: 'down', problem: '' } as const
const undecided = { state: 'undecided', problem: '' } as const
const refused = { state: 'refused', hasCredentials: false } as const
const needsLogin = { state: 'refused', hasCredentials: true } as const
const hidden = { state: 'missing', hasCredentials: true } as const

function table(
  title: string,
  common: Partial<TagFacts>,
  rows: readonly [Partial<TagFacts>, TagDecision['basis']][],
) {
  describe(title, () => {
    for (const [facts, basis] of rows)
      it(`the basis is ${basis} with ${JSON.stringify(facts)}`, () =>
        assert.equal(decideTag('r.test', { ...usual, ...common, ...facts }).basis, basis))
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
  [{ check: { ...down, isSilent: true } }, 'unchecked'],
])

table('at the second entry', { entry: 'second', isUnrestricted: true }, [
  [{}, 'registry'],
  [{ isUnrestricted: false }, 'unchecked'],
  [{ check: down }, 'unchecked'],
  [{ check: refused }, 'registry'],
  [{ check: refused, publicBy: 'served' }, 'unchecked'],
  [{ check: refused, publicBy: 'served', hasUntriedCredentials: true }, 'registry'],
])

for (const [check, hasTimedOut, expected] of [
  [{ ...refused, refusedBy: 'registry', hasLogin: true }, true, true],
  [{ ...down, hasLogin: true }, false, true],
  [{ ...refused, refusedBy: 'registry' }, false, false],
  [refused, false, true],
  [undecided, false, true],
  [undecided, true, false],
  [down, false, false],
  [moved, false, false],
] as const)
  it(`a ${hasTimedOut ? 'timeout' : 'failure'} ${expected ? 'may be' : 'is not'} due to credentials after ${JSON.stringify(check)}`, () =>
    assert.equal(mayDependOnCredentials(check, hasTimedOut), expected))

table('without a second entry', {}, [
  [{ check: down }, 'unchecked'],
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
