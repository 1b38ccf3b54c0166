import assert from 'node:assert/strict'
import { it } from 'node:test'
import { isConnectTimeout, outcomeOfError } from '../../../../lib/adapters/stores/containerd/probe-pull.ts'

const name = 'starling-probe-0123456789ab.invalid'
const url = `https://r.test/v2/app/manifests/sha256:0?ns=${name}`
const request = `failed to do request: Head "${url}"`

for (const [cause, durationMs, expected] of [
  ['pulling from host r.test failed with status code [manifests sha256:0]: 503', 10, 'failed'],
  ['not found', 20_000, 'responded'],
  ["invalid character 'd' looking for beginning of value", 10, 'page'],
  ['schema 1 image manifests are no longer supported: invalid argument', 10, 'page'],
  ['failed commit on ref "unknown-sha256:0": unexpected commit size 4, expected 3', 10, 'page'],
  ['unable to fetch descriptor (sha256:0) which reports content size of zero', 10, 'page'],
  [
    "failed to fetch anonymous token: unable to decode token response: invalid character '<'",
    10,
    'responded',
  ],
  ['pull access denied, repository does not exist or may require authorization', 10, 'responded'],
  [`unexpected status from HEAD request to ${url}: 403 Forbidden`, 10, 'responded'],
  [`unexpected status from HEAD request to ${url}: 504 Gateway Time-out`, 20_000, 'timeout'],
  [`unexpected status from HEAD request to ${url}: 503 Service Unavailable`, 100, 'failed'],
  [`${request}: dial tcp 10.0.0.1:443: connect: connection refused`, 7_000, 'failed'],
  [`${request}: tls: failed to verify certificate`, 7_000, 'failed'],
  [`${request}: dial tcp: lookup r.test: no such host`, 10, 'failed'],
  [`${request}: dial tcp: lookup r.test on 10.0.0.2:53: server misbehaving`, 10_000, 'timeout'],
  [`${request}: dial tcp 10.0.0.1:443: connect: no route to host`, 6_000, 'timeout'],
  [`${request}: net/http: TLS handshake timeout`, 20_000, 'timeout'],
  ['failed to fetch anonymous token: Get "https://auth.test/token": i/o timeout', 20_000, 'timeout'],
  [`failed to do request: Head "https://${name}/v2/app": i/o timeout`, 20_000, 'unknown'],
] as const)
  it(`the outcome is ${expected} after: ${cause}`, () => {
    assert.equal(
      outcomeOfError(`failed to resolve reference "${name}/app": ${cause}`, name, durationMs),
      expected,
    )
  })

it('has no outcome without CRI', () => {
  assert.equal(outcomeOfError('unknown service runtime.v1.ImageService', name, 1), 'unknown')
})

it('recognizes only a timeout of the connection to the host or its proxy', () => {
  const causes = {
    [`${request}: dial tcp 10.0.0.1:443: i/o timeout`]: true,
    [`${request}: proxyconnect tcp: dial tcp 10.0.0.2:3128: i/o timeout`]: true,
    [`${request}: net/http: timeout awaiting response headers`]: false,
    [`${request}: read tcp 10.0.0.3:4000->10.0.0.1:443: i/o timeout`]: false,
    'failed to fetch anonymous token: Get "https://auth.test": dial tcp 10.0.0.4:443: i/o timeout': false,
  }
  for (const [cause, expected] of Object.entries(causes))
    assert.equal(isConnectTimeout(cause), expected, cause)
})
