import assert from 'node:assert/strict'
import { it } from 'node:test'
import { forNewNode } from '../../../../lib/mirror/registry/http/boot-failure.ts'
import type { OciFailure } from '../../../../lib/mirror/registry/http/oci-error.ts'
import { fakeDigest } from '../../../support/fake-cluster.ts'

const [url, digest, name] = ['https://r.test/v2', fakeDigest('app'), 'team/app']
const [v1, v2] = ['containerd/1.7.24~ds1', 'containerd/v2.0.4-k3s2']
const miss: OciFailure = {
  status: 404,
  code: 'MANIFEST_UNKNOWN',
  reason: 'private',
  message: 'node-2 has it',
}
const requests = {
  'HEAD of a tag': { head: true, route: { kind: 'manifest', name, tag: '1' } },
  'HEAD of a blob': { head: true, route: { kind: 'blob', name, digest } },
  'GET of a tag': { head: false, route: { kind: 'manifest', name, tag: '1' } },
  'GET of referrers': { head: false, route: { kind: 'manifest', name, tag: digest.replace(':', '-') } },
  'GET of a manifest': { head: false, route: { kind: 'manifest', name, digest } },
  'GET of a blob': { head: false, route: { kind: 'blob', name, digest } },
  'a malformed request': undefined,
} as const

for (const [request, userAgent, nextHost, expected] of [
  ['HEAD of a tag', v1, { url }, /^404$/],
  ['HEAD of a tag', v2, { url }, /^307 https:\/\/r\.test\/v2\/team\/app\/manifests\/1$/],
  ['HEAD of a blob', v2, { url }, /^307 https:\/\/r\.test\/v2\/team\/app\/blobs\/sha256:\w+$/],
  ['HEAD of a tag', v2, {}, /^307 :# starling: [^?#]*imagePullSecrets[^?#]*$/],
  ['HEAD of a tag', v2, { url, isLimited: true }, /^307 :# starling: .*429/],
  ['HEAD of a tag', 'curl/8', { url }, /^404$/],
  ['GET of referrers', v2, { url }, /^404$/],
  ['GET of a tag', v2, { url, isLimited: true }, /^307 https:\/\/r\.test\/v2\/team\/app\/manifests\/1$/],
  ['GET of a tag', v2, {}, /^404$/],
  ['GET of a manifest', v1, { url }, /^307 https:\/\/r\.test\/v2\/team\/app\/manifests\/sha256:\w+$/],
  ['GET of a manifest', v1, { url, isLimited: true }, /^424 .*429/],
  ['GET of a blob', v2, { url }, /^424 the registry has failed to serve/],
  ['a malformed request', v2, { url }, /^404$/],
] as const)
  it(`${request} from ${userAgent} with the next host ${JSON.stringify(nextHost)} gets ${expected}`, () => {
    const { status, headers, phrase } = forNewNode(miss, requests[request], userAgent, nextHost)
    assert.match([status, headers?.location ?? phrase ?? []].flat().join(' '), expected)
  })

it('redirects no containerd with a destination policy to the registry', () => {
  const redirects = (version: string) =>
    Object.values(requests).some((request) =>
      forNewNode(miss, request, `containerd/${version}`, { url }).headers?.location?.startsWith(url),
    )
  const without = ['1.7.33', 'v2.0.14', '2.1.9+unknown', 'v2.2.5-k3s1', 'v2.3.8', 'v2.4.3']
  const versions = [...without, 'v2.0.15', 'v2.3.9', 'v2.3.10', '2.4.4+unknown', 'v2.5.0', 'v3.0.0']
  assert.deepEqual(versions.filter(redirects), without)
})

it('a failure of the serving node hides no error from containerd 1.x, and other clients get a 503', () => {
  const statusFor = (userAgent: string) =>
    forNewNode({ ...miss, status: 500 }, requests['HEAD of a tag'], userAgent).status
  assert.deepEqual([statusFor(v1), statusFor('curl/8')], [404, 503])
})

it('the response does not show why the cluster has declined an image', () => {
  const unknown: OciFailure = {
    ...miss,
    reason: 'unknown-tag',
    message: 'no node has it',
    detail: { reason: 'unknown-tag' },
  }
  for (const request of Object.values(requests))
    for (const userAgent of [v1, v2, undefined])
      assert.deepEqual(forNewNode(miss, request, userAgent), forNewNode(unknown, request, userAgent))
})

it('a refused key stays recognizable', () => {
  assert.equal(forNewNode({ ...miss, status: 403, reason: 'denied' }, undefined, undefined).reason, 'denied')
})
