import assert from 'node:assert/strict'
import { it } from 'node:test'
import { isOlder } from '../../../lib/base/core/versions.ts'
import {
  expiredRevisions,
  type Revision,
  rollbackTarget,
} from '../../../lib/tools/cluster-installer/plan/history.ts'

/** Each word is a version, optionally with `@PROGRAM`. `!` marks a failed revision, and `<` a rollback. */
function historyOf(words: string): Revision[] {
  return words.split(' ').map((word, index) => {
    const [version = '', digest = ''] = word.replace(/[!<]+/, '').split('@')
    const status = word.includes('!') ? 'failed' : 'superseded'
    const description = word.includes('<') ? 'Rollback to 1' : 'Upgrade complete'
    return { number: index + 1, version, status, description, values: { program: { digest } } }
  })
}

for (const [title, words, expected] of [
  ['has no target in the first version', '1 1', undefined],
  ["returns to the previous version's last settings", '1 2 2 3 3', 3],
  ['skips failed revisions', '1 !1 !2 3', 1],
  ['undoes a failed upgrade', '1 2 !3', 2],
  ['stays at the version of an earlier rollback', '1 2 3 <2 2', 5],
  ['finishes a failed rollback', '1 2 3 !2', 2],
  ['undoes a second upgrade', '1 2 <1 1 2', 4],
  ['returns to another build of the same version', '1 2@a 2@b 2@b', 2],
  ['does not restore a rejected build', '2@a 2@b <2@a 2@a', 4],
] as const)
  it(`a rollback ${title}`, () => assert.equal(rollbackTarget(historyOf(words))?.number, expected))

it('a rollback selects a named version', () => {
  const history = historyOf('1 1 2 !3 4')
  assert.deepEqual(
    ['1', '3'].map((version) => rollbackTarget(history, version)?.number),
    [2, undefined],
  )
})

it('orders versions by their numbers, and a pre-release before its release', () => {
  const ordered = ['0.9.0', '0.10.0-rc.2', '0.10.0-rc.10', '0.10.0', '0.10.1', '1.0.0']
  for (const [i, a] of ordered.entries())
    for (const [j, b] of ordered.entries()) assert.equal(isOlder(a, b), i < j, `${a} ${b}`)
})

it('limits the history without changing the target of a rollback', () => {
  const runs = ['1', '2@a', '2@b', '<2@a', '!3', '3', '!3', '<2@a', '4']
  const complete = historyOf(runs.map((word) => word + ` ${word.replace('<', '')}`.repeat(14)).join(' '))
  let kept: Revision[] = []
  for (const revision of complete) {
    const expired = expiredRevisions(kept)
    kept = [...kept.filter((one) => !expired.includes(one)), revision]
    assert.ok(kept.length <= 14)
    assert.equal(rollbackTarget(kept), rollbackTarget(complete.slice(0, revision.number)))
  }
})
