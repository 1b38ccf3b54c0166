import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { withoutPassword, withoutSecrets } from '../../../lib/base/core/secret-text.ts'

const key = 'Ab3'.repeat(12)
const hash = '0123456789abcdef'.repeat(4)

describe('secret redaction', () => {
  for (const [text, shown] of [
    [`not "K10${hash}::node:abcdef.${key}"`, 'not "[hidden]"'],
    [`not abcdef.${key}, but`, 'not [hidden], but'],
    ['at https://me:pass@r.test/v2', 'at https://…@r.test/v2'],
    ['-----BEGIN PRIVATE KEY-----\nMIGH\n-----END PRIVATE KEY-----\nafter', '[hidden]\nafter'],
    ['cut: -----BEGIN EC PRIVATE KEY-----\nMIGH', 'cut: [hidden]'],
  ] as const) {
    it(`hides ${JSON.stringify(text.slice(0, 30))}…`, () => assert.equal(withoutSecrets(text), shown))
  }

  for (const text of [
    `https://r.test/v2/a/manifests/sha256:${hash}`,
    `r.test:5000/a@sha256:${hash}`,
    `for example token: K10${'0'.repeat(64)}::node:abcdef.${'0'.repeat(32)}`,
    'me@example.com',
  ]) {
    it(`leaves ${text.slice(0, 40)}… as it is`, () => assert.equal(withoutSecrets(text), text))
  }
})

describe('URL credential redaction', () => {
  for (const [url, shown] of [
    ['https://me:pass@r.test:5000/v2', 'https://…@r.test:5000/v2'],
    ['https://me:pa/ss#@r.test', 'https://…@r.test'],
    ['me:pass@r.test', '…@r.test'],
    ['https://me:pass', 'https://…'],
    ['https://r.test:5000/v2', 'https://r.test:5000/v2'],
    ['https://[::1]:5000', 'https://[::1]:5000'],
    ['r.test:5000', 'r.test:5000'],
  ] as const) {
    it(`${url} is shown as ${shown}`, () => assert.equal(withoutPassword(url), shown))
  }
})
