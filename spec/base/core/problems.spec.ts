import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { describe, it } from 'node:test'
import { adviseFor } from '../../../lib/base/core/advice.ts'
import { problemCatalog } from '../../../lib/base/core/problems.ts'

describe('the catalog of problems', () => {
  it('has the codes, severities and fixes of the reference', async () => {
    adviseFor({ namespace: 'starling' })
    const page = await readFile(new URL('../../../docs/reference/problems.md', import.meta.url), 'utf8')
    const rows = page.replaceAll('`', '').matchAll(/^\| ([A-Z_]+) \| (\w+) \| .+ \| (.+) \|$/gm)
    assert.deepEqual(
      Array.from(rows, ([, code, severity, fix]) => [code, { severity, fix }]),
      Object.entries(problemCatalog).map(([code, { severity, fixOn }]) => [
        code,
        { severity, fix: fixOn('NODE') },
      ]),
    )
  })
})
