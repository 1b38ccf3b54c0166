import assert from 'node:assert/strict'
import { generateKeyPairSync } from 'node:crypto'
import { describe, it } from 'node:test'
import { digestFromBytes, digestToBytes, isDigest, parseDigest } from '../../../lib/base/core/digest.ts'
import { describeError, StarlingError } from '../../../lib/base/core/errors.ts'
import { parseManifest } from '../../../lib/base/core/manifest.ts'
import { maxManifestSizeBytes, mediaTypes } from '../../../lib/base/core/media-types.ts'
import { formatEndpoint, parseHostPort } from '../../../lib/base/core/peer.ts'
import { peerIdFromPublicKey, publicKeyFromPeerId, shortIdOf } from '../../../lib/base/core/peer-id.ts'
import { formatSize, parseDurationMs, parseSizeBytes } from '../../../lib/base/core/units.ts'
import { identityMultihash, peerIdOfLibp2p } from '../../support/libp2p-peer-id.ts'

const digest = `sha256:${'0a'.repeat(32)}`

describe('digests', () => {
  it('must be sha256 with 64 lowercase hex digits', () => {
    assert.ok(isDigest(digest))
    for (const text of [
      '',
      'sha256:',
      digest.toUpperCase(),
      `${digest}0`,
      digest.slice(1),
      `sha512:${'0'.repeat(128)}`,
    ]) {
      assert.ok(!isDigest(text), text)
      assert.throws(
        () => parseDigest(text),
        (error) => error instanceof StarlingError && error.code === 'DIGEST_INVALID',
      )
    }
  })

  it('round-trip through their 32-byte form', () => {
    assert.equal(digestFromBytes(digestToBytes(parseDigest(digest))), digest)
    assert.throws(() => digestFromBytes(new Uint8Array(31)), StarlingError)
  })
})

describe('errors', () => {
  it('are formatted as one line with position, message and hint', () => {
    const position = { file: 'a.yaml', line: 3, column: 7 }
    const error = new StarlingError('CONFIG_INVALID', 'no such key "x"', {
      hint: 'did you mean "y"?',
      position,
    })
    assert.equal(error.format(), 'a.yaml:3:7: no such key "x"; did you mean "y"?')
    const hostile = new StarlingError('ARCHIVE_INVALID', 'x\ty', { position: { file: 'a\n\u001b[2Jb' } })
    assert.equal(hostile.format(), 'a\ufffd\ufffd[2Jb: x\ufffdy')
    assert.equal(describeError(new Error('plain')), 'plain')
    assert.equal(describeError('text'), 'text')
  })
})

describe('durations and sizes', () => {
  it('require a unit', () => {
    assert.equal(parseDurationMs('500ms'), 500)
    assert.equal(parseDurationMs('1m30s'), 90_000)
    assert.equal(parseDurationMs('0.5s'), 500)
    for (const text of ['', '5', 's', '-1s', '1 s', '1y', '1s2'])
      assert.equal(parseDurationMs(text), undefined, text)
    assert.equal(parseSizeBytes('64MiB'), 64 * 2 ** 20)
    assert.equal(parseSizeBytes('1.5KB'), 1500)
    assert.deepEqual(['20Gi', '512Mi', '20G', '1TB'].map(parseSizeBytes), [20 * 2 ** 30, 2 ** 29, 20e9, 1e12])
    for (const text of ['', '64', 'MiB', '-1B', '1 MiB', '1mb', '1m', '1constructor'])
      assert.equal(parseSizeBytes(text), undefined, text)
  })

  it('sizes are formatted in the largest unit', () => {
    assert.equal(formatSize(64 * 2 ** 20), '64 MiB')
    assert.equal(formatSize(10), '10 B')
  })
})

describe('manifests', () => {
  const encode = (value: unknown) => new TextEncoder().encode(JSON.stringify(value))

  it('list their config and layers as children, and an index lists its manifests', () => {
    const manifest = parseManifest(
      encode({ config: { digest }, layers: [{ digest: 'x' }, { digest, size: 7 }] }),
    )
    assert.deepEqual(manifest, {
      mediaType: mediaTypes.ociManifest,
      children: [digest, digest],
      childSizes: [Number.NaN, 7],
    })
    const index = parseManifest(
      encode({ mediaType: mediaTypes.dockerList, manifests: [{ digest, size: -1 }] }),
    )
    assert.deepEqual(index, { mediaType: mediaTypes.dockerList, children: [digest], childSizes: [-1] })
  })

  it('are distinguished from other blobs without throwing', () => {
    const others = [
      new Uint8Array(0),
      encode([]),
      encode({}),
      encode('x'),
      encode({ layers: [] }),
      Uint8Array.of(0x7b, 0xff),
      new Uint8Array(maxManifestSizeBytes + 1).fill(0x7b),
    ]
    for (const bytes of others) assert.equal(parseManifest(bytes), undefined)
  })
})

describe('PeerIds', () => {
  it('match those of libp2p', async () => {
    const publicKey = generateKeyPairSync('ed25519')
      .publicKey.export({ type: 'spki', format: 'der' })
      .subarray(-32)
    const peerId = peerIdFromPublicKey(publicKey)
    assert.equal(peerId, peerIdOfLibp2p(publicKey))
    assert.deepEqual(Buffer.from(publicKeyFromPeerId(peerId)), Buffer.from(publicKey))
    assert.match(shortIdOf(publicKey), /^[0-9a-f]{16}$/)
  })

  it('are rejected if malformed', () => {
    for (const text of ['', 'x', '12D3Koo', 'Qm'.repeat(200), identityMultihash(new Uint8Array(31))]) {
      assert.throws(() => publicKeyFromPeerId(text), StarlingError)
    }
  })
})

describe('endpoints', () => {
  it('are parsed and formatted, with IPv6 in brackets', () => {
    assert.deepEqual(parseHostPort('[::1]:5001'), { host: '::1', port: 5001 })
    assert.deepEqual(parseHostPort('node-1:5001'), { host: 'node-1', port: 5001 })
    for (const text of ['', 'x', 'x:', ':1', '::1:5001', 'x:99999', 'a b:1'])
      assert.equal(parseHostPort(text), undefined, text)
    assert.equal(formatEndpoint({ host: '::1', port: 1 }), '[::1]:1')
  })
})
