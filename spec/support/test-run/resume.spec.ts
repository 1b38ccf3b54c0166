import assert from 'node:assert/strict'
import { appendFile } from 'node:fs/promises'
import { it } from 'node:test'
import { tempFolder } from '../temp-folder.ts'
import { filesOfShard, Journal, parseShard } from './resume.ts'
import type { FileResult } from './run-file.ts'

const resultOf = (file: string, outcomes: readonly string[], problem?: string) =>
  ({
    file,
    results: outcomes.map((outcome) => ({ outcome, path: ['a test'], detail: '' })),
    durationMs: 1,
    cpuMs: 1,
    problem,
    output: '',
  }) as unknown as FileResult

it('gives each file to exactly one shard, in whatever order the files are listed', () => {
  const files = ['e', 'b', 'a', 'd', 'c']
  const shards = [filesOfShard(files, parseShard('1/2')), filesOfShard(files.toReversed(), parseShard('2/2'))]
  assert.deepEqual(shards, [
    ['a', 'c', 'e'],
    ['b', 'd'],
  ])
})

it('rejects a shard that does not exist', () => {
  for (const text of ['0/2', '3/2', '2', '1/0', 'a/b', '1/2/3']) assert.throws(() => parseShard(text), /2\/4/)
})

it('resumes after the files whose latest run has passed on the same commit and in the same scope', async () => {
  await using dir = await tempFolder('journal')
  const journal = new Journal('abc', false, dir.path)
  journal.record(resultOf('passed', ['passed', 'skipped']))
  journal.record(resultOf('fixed', ['passed', 'failed']))
  journal.record(resultOf('flaky', ['passed']))
  journal.record(resultOf('flaky', ['failed']))
  journal.record(resultOf('skipped', ['skipped']))
  journal.record(resultOf('timed-out', ['passed'], 'timed out'))
  await appendFile(`${dir.path}/abc.complete.ndjson`, '\n{"file":"killed')
  journal.record(resultOf('fixed', ['passed']))
  const passedOn = (commit: string, isGate: boolean) => [
    ...new Journal(commit, isGate, dir.path).passed().keys(),
  ]
  assert.deepEqual(passedOn('abc', false), ['passed', 'fixed'])
  assert.deepEqual(passedOn('abc', true), [])
  assert.deepEqual(passedOn('def', false), [])
})
