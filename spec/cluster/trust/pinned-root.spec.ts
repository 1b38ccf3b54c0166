import assert from 'node:assert/strict'
import { randomBytes, X509Certificate } from 'node:crypto'
import { describe, it } from 'node:test'
import { isServerCertificate } from '../../../lib/cluster/trust/certificate-role.ts'
import { issueClientCertificate } from '../../../lib/cluster/trust/certificates.ts'
import { rootHashOf } from '../../../lib/cluster/trust/join-token.ts'
import { anchorsOf, rootsOf } from '../../../lib/cluster/trust/pinned-root.ts'
import { decryptWithToken, encryptWithToken } from '../../../lib/cluster/trust/state-encryption.ts'
import { makeTestAuthority, testTerms } from '../../support/test-trust.ts'

describe('a pinned root', () => {
  it('is the only root trusted in a bundle', async () => {
    const { serverCa, clientCa } = await makeTestAuthority()
    const hash = rootHashOf(new X509Certificate(serverCa.certPem).raw)
    const anchors = anchorsOf(`${clientCa.certPem}${serverCa.certPem}`, hash)
    assert.deepEqual(
      anchors?.map((pem) => new X509Certificate(pem).subject),
      ['CN=test server CA'],
    )
    assert.equal(anchorsOf(clientCa.certPem, hash), undefined)
    assert.equal(anchorsOf('garbage', hash), undefined)
    assert.equal(rootsOf(serverCa.certPem + clientCa.certPem)[0]?.hash, hash)
  })

  it('must be a CA certificate', async () => {
    const { clientCa } = await makeTestAuthority()
    const { certPem } = await issueClientCertificate(clientCa, 'n', testTerms())
    assert.equal(anchorsOf(certPem, rootHashOf(new X509Certificate(certPem).raw)), undefined)
  })
})

describe('a server certificate', () => {
  it('is distinguishable from a node certificate', async () => {
    const { clientCa } = await makeTestAuthority()
    const of = async (server: boolean) =>
      new X509Certificate((await issueClientCertificate(clientCa, 'n', testTerms(), { server })).certPem).raw
    assert.equal(isServerCertificate(await of(true)), true)
    assert.equal(isServerCertificate(await of(false)), false)
    assert.equal(isServerCertificate(Buffer.from('garbage')), false)
  })
})

describe('the state sent to a joining server', () => {
  const at = { salt: randomBytes(32), nonce: randomBytes(12) }
  const plain = Buffer.from('the keys of the CA')

  it('can be decrypted only with the token', () => {
    const sealed = encryptWithToken('abcdef.secret', plain, at)
    assert.deepEqual(decryptWithToken('abcdef.secret', sealed, at), plain)
    assert.equal(Buffer.from(sealed).includes('keys'), false)
    for (const bad of [
      () => decryptWithToken('abcdef.secreT', sealed, at),
      () => decryptWithToken('abcdef.secret', sealed.subarray(1), at),
      () => decryptWithToken('abcdef.secret', Buffer.alloc(3), at),
      () => decryptWithToken('abcdef.secret', sealed, { ...at, salt: randomBytes(32) }),
    ]) {
      assert.throws(bad, { code: 'JOIN_REFUSED' })
    }
  })
})
