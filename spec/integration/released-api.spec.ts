import assert from 'node:assert/strict'
import { test } from 'node:test'
import { apiAnswers, type Shape } from '../support/api-answers.ts'
import { readReleased, releasesWith } from '../support/released-fixtures.ts'

/** Lists the fields that have disappeared or changed their type. A field that was null may now have any type. */
function lost(before: Shape, now: Shape | undefined, path: string): string[] {
  if (before === 'null') return now === undefined ? [`${path} is gone`] : []
  if (typeof before === 'string')
    return before === now ? [] : [`${path} was ${before}, and is ${now ?? 'gone'}`]
  if (typeof now !== 'object' || Array.isArray(before) !== Array.isArray(now))
    return [`${path} is of another kind`]
  const fields = now as Readonly<Record<string, Shape>>
  return Object.entries(before).flatMap(([name, field]) => lost(field, fields[name], `${path} ${name}`))
}

test('every released field of /api/v1 and every released metric still exists', async () => {
  const now = await apiAnswers()
  for (const release of releasesWith('api')) {
    const before = readReleased<Record<string, Shape>>(release, 'api')
    assert.deepEqual(lost(before, now, release), [])
  }
})
