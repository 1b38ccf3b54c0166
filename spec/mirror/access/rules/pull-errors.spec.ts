import assert from 'node:assert/strict'
import { it } from 'node:test'
import { isServerError } from '../../../../lib/mirror/access/rules/pull-errors.ts'
import { fc } from '../../../support/fast-check.ts'

const name = { registry: 'r.test', repository: 'shop/api', reference: 'main' }
const [image, url] = ['r.test/shop/api:main', 'https://r.test/v2/shop/api/manifests/main']
const errorOf = (cause: string, pulled = image) =>
  `failed to pull and unpack image "${pulled}": failed to resolve reference "${pulled}": ${cause}`
const status = (text: string, at = url) => `unexpected status from HEAD request to ${at}: ${text}`
const failure = errorOf(status('500 Internal Server Error'))
const accepts = (message: string) => isServerError(message, name, new URL(url))

for (const [title, message] of Object.entries({
  'of containerd 1.7': failure,
  'of containerd 1.6': errorOf(
    'pulling from host r.test failed with status code [manifests main]: 502 Bad Gateway',
  ),
  'of the transfer service': `failed to pull and unpack image "${image}": failed to resolve image: ${status('503 Service Unavailable')}`,
  'with the code of gRPC': `rpc error: code = Unknown desc = ${failure}`,
  'during the back-off': `Back-off pulling image "${image}": ErrImagePull: ${failure}`,
  'of nginx': errorOf(status('504 Gateway Time-out')),
  'of a full disk': errorOf(status('507 Insufficient Storage')),
  'with the default port': errorOf(status('504', url.replace('r.test', 'r.test:443'))),
}))
  it(`understands a server error ${title}`, () => assert.ok(accepts(message)))

for (const [title, message] of Object.entries({
  'a refusal': errorOf(status('401 Unauthorized')),
  'a rate limit': errorOf(status('509 Bandwidth Limit Exceeded')),
  "the mirror's own error": errorOf(
    status('424 500', 'https://127.0.0.1:5002/after/shop/api/manifests/main'),
  ),
  "a cache's error": errorOf(status('500', url.replace('r.test', 'cache.test'))),
  "a cache's error on containerd 1.6": errorOf(
    'pulling from host cache.test failed with status code [manifests main]: 500',
  ),
  "a token service's error": errorOf(`failed to authorize: ${status('500', 'https://r.test/token')}`),
  "another repository's error": errorOf(status('500', url.replace('shop', 'bank'))),
  'the error of an earlier image': errorOf(status('500'), 'other.test/shop/api:main'),
  "an error in another registry's reason phrase": errorOf(
    status(`418 ${failure}`, 'https://other.test/v2/x/manifests/1'),
    'other.test/x:1',
  ),
  "an error in the image's name": `Back-off pulling image ${JSON.stringify(`x": ErrImagePull: ${failure}`)}`,
  'the errors of several secrets': `[${failure}, ${errorOf(status('401 Unauthorized'))}]`,
  'a back-off without its cause': `Back-off pulling image "${image}"`,
  'a second line': `${failure}\n${errorOf(status('401'))}`,
}))
  it(`grants nothing for ${title}`, () => assert.equal(accepts(message), false))

/** Any line, also one that imitates the parts of an error. */
const phrases = fc
  .array(
    fc.oneof(
      fc.string({ unit: 'binary' }),
      fc.constantFrom(failure, url, ': 500', ': 401 ', '"', ']', '\r', '\u2028'),
    ),
  )
  .map((parts) => parts.join('').replaceAll('\n', ''))
const causes = (text: string, host = 'r.test') => [
  status(text, url.replace('r.test', host)),
  `pulling from host ${host} failed with status code [manifests main]: ${text}`,
]

it('decides by the status alone, whatever its reason phrase', async () => {
  await fc.assert(
    fc.property(phrases, (phrase) => {
      for (let code = 400; code <= 600; code++)
        for (const cause of causes(`${code} ${phrase}`))
          assert.equal(accepts(errorOf(cause)), code >= 500 && code < 600 && code !== 509, cause)
    }),
  )
})

it('takes no reason phrase of another host or image for an error of the registry', async () => {
  await fc.assert(
    fc.property(phrases, (phrase) => {
      for (const cause of causes(`500 ${phrase}`, 'other.test')) assert.equal(accepts(errorOf(cause)), false)
      for (const cause of causes(`500 ${phrase}`))
        assert.equal(accepts(errorOf(cause, 'other.test/x:1')), false)
    }),
  )
})

it('finds no server error behind any other text', async () => {
  await fc.assert(
    fc.property(fc.string({ minLength: 1 }), fc.string({ unit: 'binary' }), (prefix, phrase) => {
      assert.equal(accepts(prefix + failure), false)
      assert.equal(accepts(errorOf(status(`401 ${phrase}${failure}`))), false)
    }),
  )
})
