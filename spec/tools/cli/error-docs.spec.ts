import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { describe, it } from 'node:test'
import { errorCodes } from '../../../lib/base/core/errors.ts'
import { installerCodes } from '../../../lib/tools/cluster-installer/plan/finding-codes.ts'

const page = readFileSync(new URL('../../../docs/reference/errors.md', import.meta.url), 'utf8')
const rows = [...page.matchAll(/^\| `([A-Z_]+)` +\| (.+?) +\| (.+?) +\|$/gm)]

describe('the error reference', () => {
  it("lists exactly the error codes and the installer's codes, in order", () => {
    assert.deepEqual(
      rows.map(([, code]) => code),
      [...Object.keys(errorCodes), ...installerCodes],
    )
  })

  it('gives a remedy for each code', () => {
    for (const [, code, , remedy = ''] of rows) assert(remedy.length > 10, `${code} has no remedy`)
  })
})
