import assert from 'node:assert/strict'
import { it } from 'node:test'
import { hasExternalUrls } from '../../../lib/base/core/external-urls.ts'

for (const [json, expected] of [
  ['{"layers":[{"urls":["https://a.test"]}]}', true],
  ['{"config":{"URLs" : [ "https://a.test"]},"config":{}}', true],
  ['{"config":{"\\u0075rlſ":["https://a.test"]}}', true],
  ['{"layers":[{"urls":[ ]},{"urls":null}]}', false],
  ['{"annotations":{"urls":"a","b":"{\\"urls\\":[1]}"}}', false],
  ['{"manifests":[{"Data":"e30="}]}', true],
  ['{"config":{"data":"e30="},"layers":[]}', false],
] as const) {
  it(`${json} has ${expected ? '' : 'no '}external URLs`, () =>
    assert.equal(hasExternalUrls(Buffer.from(json)), expected))
}
