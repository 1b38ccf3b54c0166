import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  chooseRedirect,
  type RedirectChoice,
  type RedirectQuestion,
} from '../../../../../lib/mirror/registry/transfer/plan/redirect.ts'

const good = { lastSeenAgoMs: 300, address: '192.0.2.7' }
const asked: RedirectQuestion = {
  mode: 'redirect',
  userAgent: 'containerd/2.3.4',
  ranged: false,
  sizeBytes: undefined,
  holders: [good],
}
const sent = { holder: 0, address: '192.0.2.7' }
const large = 64 * 2 ** 20

const table: readonly (readonly [string, Partial<RedirectQuestion>, RedirectChoice])[] = [
  ['a complete blob on a recently seen holder', {}, sent],
  ['any request in proxy mode', { mode: 'proxy' }, { proxied: 'mode' }],
  ['a range request, as after an interrupted redirect', { ranged: true }, { proxied: 'ranged' }],
  ['containerd 2.1', { userAgent: 'containerd/v2.1.0' }, sent],
  ['containerd 2.1 of a distribution', { userAgent: 'containerd/2.1.4~ds1' }, sent],
  ['containerd 3.0', { userAgent: 'containerd/3.0.0-rc.1+unknown' }, sent],
  ['containerd 2.0', { userAgent: 'containerd/2.0.5' }, { proxied: 'client' }],
  ['containerd 1.7', { userAgent: 'containerd/1.7.28' }, { proxied: 'client' }],
  ['another client', { userAgent: 'skopeo/1.18.0' }, { proxied: 'client' }],
  ['a user agent that only mentions containerd', { userAgent: 'x containerd/2.3.4' }, { proxied: 'client' }],
  ['a client without a user agent', { userAgent: undefined }, { proxied: 'client' }],
  ['a large blob in auto mode', { mode: 'auto', sizeBytes: large }, sent],
  ['a small blob in auto mode', { mode: 'auto', sizeBytes: 2 ** 20 }, { proxied: 'size' }],
  ['a blob of unknown size in auto mode', { mode: 'auto' }, { proxied: 'size' }],
  ['a blob without holders', { holders: [] }, { proxied: 'holders' }],
  [
    'a blob on a holder that was not seen recently',
    { holders: [{ ...good, lastSeenAgoMs: 2001 }] },
    { proxied: 'holders' },
  ],
  [
    'a blob on a holder that was never seen',
    { holders: [{ ...good, lastSeenAgoMs: undefined }] },
    { proxied: 'holders' },
  ],
  [
    'a blob on a holder with an unknown certificate',
    { holders: [{ ...good, address: undefined }] },
    { proxied: 'holders' },
  ],
  [
    'a blob of which only the second holder was seen recently',
    {
      holders: [
        { ...good, lastSeenAgoMs: 5000 },
        { ...good, address: '192.0.2.8' },
      ],
    },
    { holder: 1, address: '192.0.2.8' },
  ],
]

for (const [what, changes, choice] of table) {
  const outcome = 'holder' in choice ? 'is redirected' : `goes through this node: ${choice.proxied}`
  test(`${what} ${outcome}`, () => {
    assert.deepEqual(chooseRedirect({ ...asked, ...changes }), choice)
  })
}
