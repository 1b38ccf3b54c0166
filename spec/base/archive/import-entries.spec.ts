import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import {
  type Entry,
  isBuild,
  keyOf,
  mergeEntries,
  parseEntry,
} from '../../../lib/base/archive/import-entries.ts'
import { parseDigest } from '../../../lib/base/core/digest.ts'
import { readEntryDirectory } from '../../../lib/images/import/cluster/entry-files.ts'
import { parseSurvey } from '../../../lib/images/import/cluster/survey.ts'
import { fc } from '../../support/fast-check.ts'
import { tempFolder } from '../../support/temp-folder.ts'

const removal = { name: fc.constantFrom('r.test/a:1', 'r.test/a:latest'), revision: fc.nat(5) }
const fields = {
  ...removal,
  digest: fc.nat(2).map((digit) => parseDigest(`sha256:${String(digit).repeat(64)}`)),
  platforms: fc.subarray(['linux/amd64', 'linux/arm64', 'linux/s390x']),
  sizeBytes: fc.nat(),
  copies: fc.constantFrom('1', 'all'),
  maxDiskPercent: fc.nat(100),
}
const build = fc.record(fields, { noNullPrototype: true })
const entries = fc.array<Entry>(fc.oneof(build, build, fc.record(removal, { noNullPrototype: true })))

it('the order and repetition of lists make no difference', async () => {
  const property = fc.property(entries, entries, (a, b) => {
    const all = mergeEntries([...a, ...b])
    assert.deepEqual(mergeEntries([...mergeEntries(b), ...mergeEntries(a)]), all)
    assert.deepEqual(mergeEntries([...a, ...all]), all)
  })
  await fc.assert(property)
})

it('a damaged build is never a removal, and no response to a survey throws', async () => {
  const value = fc.oneof(fc.jsonValue(), fc.constant(undefined))
  const property = fc.property(build, fc.constantFrom(...Object.keys(fields)), value, (valid, key, other) => {
    assert.deepEqual(parseEntry(valid), valid)
    const damaged = JSON.parse(JSON.stringify({ ...valid, [key]: other }))
    assert.ok(
      parseSurvey({
        platform: 'linux/amd64',
        disk: other,
        pinned: other,
        bundled: other,
        entries: [damaged, other],
      })?.entries.every(isBuild),
    )
    assert.equal(parseSurvey(other), undefined)
  })
  await fc.assert(property)
})

it('an invalid file does not hide the other entries of the directory', async () => {
  await using dir = await tempFolder()
  const entry = { name: 'r.test/a:1', revision: 1 }
  await writeFile(join(dir.path, 'edited'), `\ufeff${JSON.stringify(entry)}\r\n`)
  await writeFile(join(dir.path, 'cut'), '{"name":')
  assert.deepEqual(await readEntryDirectory(dir.path), { entries: [entry], invalid: ['cut'] })
})

it('keeps the spellings of an entry, under the key that older versions compute without them', () => {
  const terms = {
    revision: 1,
    digest: 'sha256:'.padEnd(71, 'a'),
    platforms: [],
    sizeBytes: 1,
    copies: '2',
    maxDiskPercent: 80,
  }
  const entryWith = (spellings?: unknown) => parseEntry({ name: 'docker.io/a/b:1', ...terms, spellings })
  const [older, spelled] = [entryWith()!, entryWith(['registry-1.docker.io/a/b:1'])!]
  assert.equal(keyOf(spelled), keyOf(older))
  for (const entries of [
    [older, spelled],
    [spelled, older],
  ])
    assert.partialDeepStrictEqual(mergeEntries(entries), [{ spellings: ['registry-1.docker.io/a/b:1'] }])
  for (const other of [['registry-1.docker.io/a/c:1'], 'docker.io/a/b:1', [1], null])
    assert.equal(entryWith(other), undefined)
})
