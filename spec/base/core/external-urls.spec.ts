import assert from 'node:assert/strict'
import { it } from 'node:test'
import { hasExternalUrls } from '../../../lib/base/core/external-urls.ts'

const external = btoa('{"a":"???","layers":[{"urls":["https://a.test"]}]}')

for (const [json, expected] of [
  ['{"layers":[{"urls":["https://a.test"]}]}', true],
  ['{"config":{"URLs" : [ "https://a.test"]},"config":{}}', true],
  ['{"config":{"\\u0075rlſ":["https://a.test"]}}', true],
  ['{"layers":[{"urls":[ ]},{"urls":null}]}', false],
  ['{"annotations":{"urls":"a","b":"{\\"urls\\":[1]}"}}', false],
  ['{"manifests":[{"Data":"e30="}]}', false],
  [`{"manifests":[{"Data":"${external}","data":"e30="}]}`, true],
  [`{"layers":[{"data":"${external}"}]}`, true],
  [`{"manifests":[{"data":"${btoa(`{"manifests":[{"data":"${external}"}]}`)}"}]}`, true],
  [`{"manifests":[{"data":"${external.replace(/.../g, '$&\\r\\n')}"}]}`, true],
  [`{"manifests":[{"data":"\\u0065\\u000a${external.slice(1).replaceAll('/', '\\/')}"}]}`, true],
  ['{"manifests":[{"data":[123,125]}]}', true],
  ['{"manifests":[],"annotations":{"data":"any text"}}', false],
  ['{"config":{"data":"e30="},"layers":[]}', false],
] as const) {
  it(`${json} has ${expected ? '' : 'no '}external URLs`, () =>
    assert.equal(hasExternalUrls(Buffer.from(json)), expected))
}
