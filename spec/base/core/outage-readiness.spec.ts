import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { ImageView } from '../../../lib/base/core/ops-view.ts'
import { outageReadiness } from '../../../lib/base/core/outage-readiness.ts'

const row = (reference: string, inUse: boolean, reason?: string, more = {}) =>
  ({
    reference,
    inUse,
    withoutRegistry: reason && { reason, pullable: reason === 'public', remedy: `fix ${reason}`, ...more },
  }) as ImageView

it('counts each name in use once, by the build that another node would get', () => {
  const images = [
    row('moved', true, 'tag-disputed'),
    row('moved', false, 'public'),
    row('closed', true, 'tag-disputed'),
    row('closed', true, 'private'),
    row('unused', false, 'private'),
    row('new', true),
    row('pause', true, 'public', { pullable: false, neededAtStartup: true }),
  ]
  assert.deepEqual(outageReadiness(images), {
    inUse: 3,
    ready: 1,
    unknown: 1,
    neededAtStartup: 1,
    notReady: [{ reference: 'closed', reason: 'private', fix: 'fix private' }],
  })
})

it('counts the images in use that no live node offers, each once', () => {
  const unlisted = [
    { reference: 'gone', reason: 'no-holder' },
    { reference: 'gone', reason: 'no-holder' },
    { reference: 'local', reason: 'loopback' },
    { reference: 'pulled', reason: 'no-holder' },
    { reference: 'pause', reason: 'not-mirrored' },
  ] as const
  assert.partialDeepStrictEqual(outageReadiness([row('pulled', false, 'public')], unlisted, ['pause']), {
    inUse: 3,
    ready: 1,
    neededAtStartup: 1,
    notReady: [unlisted[0], unlisted[2]],
  })
})

it("does not count a tag as ready if one namespace's build is incomplete", () => {
  const images = [row('api', true, 'namespaces', { pullable: true }), row('api', true, 'incomplete')]
  assert.partialDeepStrictEqual(outageReadiness(images), { ready: 0, notReady: [{ reason: 'incomplete' }] })
})
