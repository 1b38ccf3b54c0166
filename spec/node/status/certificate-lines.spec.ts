import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { certificateLines } from '../../../lib/node/status/certificate-lines.ts'

const dayMs = 86_400_000
const node = { name: 'node-1', zone: '' }

const rows: readonly (readonly [
  title: string,
  name: string,
  days: number,
  options: { readonly trustAuthority?: string; readonly isJoined?: boolean },
  expected: RegExp | undefined,
])[] = [
  ['is absent long before expiry', 'serving', 15, {}, undefined],
  [
    'names the renewal command for static files',
    'serving',
    13.5,
    {},
    /serving.* 13 days.*trust renew node-1 /,
  ],
  ['reports an expired certificate', 'client', -1, {}, /client.*trust renew/],
  ['reports that a server will renew it', 'client', 1, { isJoined: true }, /a server/],
  ['names the CA that is needed for renewal', 'serving', 1, { trustAuthority: '/ca' }, / \/ca /],
  ['explains how to rotate a CA', 'server-ca', 1, { isJoined: true }, /CA.*trust rotate-ca/],
  [
    'explains how to rotate the CA in a Secret',
    'client-ca',
    1,
    { trustAuthority: '/ca' },
    /trust secret --rotate$/,
  ],
  ['explains how to replace a static CA', 'client-ca', 1, {}, /trust init$/],
]

describe('the certificate warning', () => {
  for (const [title, name, days, { trustAuthority, isJoined = false }, expected] of rows) {
    it(title, () => {
      const certificates = [{ name, notAfterMs: days * dayMs }]
      const config = { node, ...(trustAuthority === undefined ? {} : { trustAuthority }) }
      const [found] = certificateLines(certificates, config, isJoined, 0)
      assert.equal(found?.code, expected && (days < 0 ? 'CERTIFICATE_INVALID' : 'CERTIFICATE_EXPIRING'))
      if (expected !== undefined) assert.match(found?.message ?? '', expected)
    })
  }
})
