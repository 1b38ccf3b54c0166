import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { FileResult } from './run-file.ts'
import { giveSecondTries } from './second-try.ts'

const resultOf = (file: string, outcome: 'passed' | 'failed'): FileResult => ({
  file,
  results: [{ path: ['a test'], outcome, line: 1, detail: '', durationMs: 1 }],
  durationMs: 1,
  problem: undefined,
  output: '',
})

describe('retries of spec files', () => {
  it('retries nothing if nothing failed', async () => {
    const results = [resultOf('a', 'passed')]
    const outcome = await giveSecondTries(results, 2, () => assert.fail('nothing to run'))
    assert.deepEqual(outcome, { results, unsteady: [], tries: 0 })
  })

  it('reports a file that passes alone as flaky, and counts its second result', async () => {
    const outcome = await giveSecondTries(
      [resultOf('a', 'failed'), resultOf('b', 'passed')],
      2,
      async (file) => resultOf(file, 'passed'),
    )
    assert.deepEqual(
      outcome.results.map(({ file, results }) => [file, results[0]?.outcome]),
      [
        ['a', 'passed'],
        ['b', 'passed'],
      ],
    )
    assert.deepEqual(
      outcome.unsteady.map(({ file }) => file),
      ['a'],
    )
    assert.match(outcome.unsteady[0]?.failures ?? '', /✗ a:1/)
    assert.equal(outcome.tries, 1)
  })

  it('keeps the failure of a file that fails again', async () => {
    const outcome = await giveSecondTries([resultOf('a', 'failed')], 2, async (file) =>
      resultOf(file, 'failed'),
    )
    assert.equal(outcome.results[0]?.results[0]?.outcome, 'failed')
    assert.deepEqual([outcome.unsteady, outcome.tries], [[], 1])
  })

  it('keeps a failure of the robustness suite without a retry', async () => {
    const results = [resultOf('spec/robustness/robustness.spec.ts', 'failed')]
    const outcome = await giveSecondTries(results, 2, () => assert.fail('retried'))
    assert.deepEqual(outcome, { results, unsteady: [], tries: 0 })
  })

  it('retries nothing if more files failed than the limit allows', async () => {
    const results = [resultOf('a', 'failed'), resultOf('b', 'failed'), resultOf('c', 'failed')]
    const outcome = await giveSecondTries(results, 2, () => assert.fail('too many failed'))
    assert.deepEqual(outcome, { results, unsteady: [], tries: 0 })
  })
})
