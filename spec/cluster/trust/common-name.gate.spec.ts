import assert from 'node:assert/strict'
import { X509Certificate } from 'node:crypto'
import { before, describe, it } from 'node:test'
import { isNodeName } from '../../../lib/base/config/formats.ts'
import { maxNodeNameLength } from '../../../lib/base/core/config.ts'
import { makeAttestation } from '../../../lib/cluster/trust/attestation.ts'
import { bearerNameOf, commonNameOf } from '../../../lib/cluster/trust/common-name.ts'
import { bearerOf, closedSince, isRevokedBearer } from '../../../lib/cluster/trust/revocation-list.ts'
import { fc } from '../../support/fast-check.ts'
import { makeTestAuthority, makeTestCredentials, type TestAuthority } from '../../support/test-trust.ts'

const edge = 'ABCXYZabcxyz0189'.split('')
const nodeNames = fc
  .tuple(
    fc.constantFrom(...edge),
    fc.string({ unit: fc.constantFrom(...edge, '.', '-', '_'), maxLength: maxNodeNameLength - 2 }),
    fc.constantFrom(...edge),
  )
  .map((parts) => parts.join(''))
const longNames = nodeNames.map((name) => name.padEnd(65, 'x'))

describe('the common name of a node', () => {
  let authority: TestAuthority
  before(async () => {
    authority = await makeTestAuthority()
  })

  it('is the node name, or a reserved 64-character form if the name is longer', async () => {
    await fc.assert(
      fc.property(nodeNames, (name) => {
        assert.ok(isNodeName(name), name)
        const commonName = commonNameOf(name)
        if (name.length <= 64) return assert.equal(commonName, name)
        assert.equal(commonName.length, 64)
        assert.equal(commonName.slice(0, 31), name.slice(0, 31))
        assert.equal(isNodeName(commonName), false)
      }),
    )
  })

  it('is unique even for names that differ only at the end', async () => {
    await fc.assert(
      fc.property(longNames, longNames, (name, other) => {
        assert.equal(commonNameOf(name) === commonNameOf(other), name === other)
        assert.notEqual(commonNameOf(`${name}0`), commonNameOf(`${name}1`))
      }),
    )
  })

  it('resolves to the full name in both certificates, and either form revokes them', async () => {
    await fc.assert(
      fc.property(nodeNames, longNames, async (any, long) => {
        for (const name of [any, long]) {
          const credentials = await makeTestCredentials(name, { authority })
          assert.equal(makeAttestation(credentials).subject, name)
          for (const { certPem } of [credentials.serving, credentials.client]) {
            const certificate = new X509Certificate(certPem)
            assert.equal(certificate.subject, `CN=${commonNameOf(name)}`)
            assert.equal(bearerNameOf(certificate), name)
            const isRevokedBy = (entry: string) =>
              isRevokedBearer(
                [{ name: entry, peerId: 'another' as never, revokedMs: closedSince(0) }],
                bearerOf(certificate),
              )
            assert.deepEqual([name, commonNameOf(name), `${name}x`, name.slice(1)].map(isRevokedBy), [
              true,
              true,
              false,
              false,
            ])
          }
        }
      }),
      { numRuns: 25 },
    )
  })

  it('needs no alternative name in the client certificate if it is short', async () => {
    const { client } = await makeTestCredentials('x'.repeat(64), { authority })
    assert.equal(new X509Certificate(client.certPem).subjectAltName, undefined)
  })

  it('is used unchanged in an external certificate without a matching full name', async () => {
    const { client } = await makeTestCredentials(commonNameOf('x'.repeat(65)), { authority })
    const certificate = new X509Certificate(client.certPem)
    assert.equal(bearerNameOf(certificate), commonNameOf('x'.repeat(65)))
  })
})
