import assert from 'node:assert/strict'
import { createPrivateKey, randomBytes, X509Certificate } from 'node:crypto'
import type { RequestOptions } from 'node:https'
import { after, before, describe, it } from 'node:test'
import { issueLoopbackCertificate } from '../../../../lib/adapters/hosts-toml/loopback-certificate.ts'
import type { CredentialSet, KeyPair } from '../../../../lib/base/core/credentials.ts'
import { issueClientCertificate } from '../../../../lib/cluster/trust/certificates.ts'
import { isLocalClient } from '../../../../lib/mirror/registry/http/local-clients.ts'
import {
  makeTestAuthority,
  makeTestCluster,
  type TestAuthority,
  testTerms,
} from '../../../support/test-trust.ts'
import { blobPath, fetchFrom, registryCredentials, startPlane, type TestPlane } from '../harness.ts'

describe('a loopback certificate', () => {
  let authority: TestAuthority
  let own: CredentialSet
  let plane: TestPlane
  let path = ''
  before(async () => {
    authority = await makeTestAuthority()
    own = (await makeTestCluster({ authority, nodes: [{ name: 'own' }] })).get('own') as CredentialSet
    plane = await startPlane(own)
    path = blobPath(plane.control.local.put(randomBytes(100)))
  })
  after(() => plane?.[Symbol.asyncDispose]())

  async function loopbackOf(signer: KeyPair, shown = signer): Promise<RequestOptions> {
    const certificate = new X509Certificate(signer.certPem)
    const { certPem, keyPem } = await issueLoopbackCertificate(certificate, createPrivateKey(signer.keyPem))
    return { cert: certPem + shown.certPem + own.serverCaPem, key: keyPem }
  }
  const statusWith = (options: RequestOptions) =>
    fetchFrom(plane.endpoint, own, path, options).then(
      ({ status }) => status,
      () => 'refused',
    )
  const issue = (name: string, terms = testTerms(), ca = authority.clientCa) =>
    issueClientCertificate(ca, name, terms)

  it('is accepted from this node, also after a renewal', async () => {
    for (const signer of [own.client, await issue('own')])
      assert.equal(await statusWith(await loopbackOf(signer)), 200)
  })

  it('cannot act as a peer', async () =>
    assert.equal(
      await statusWith({ ...(await loopbackOf(own.client)), headers: { 'starling-hop': '1' } }),
      403,
    ))

  const expired = { notBeforeMs: Date.now() - 7200_000, notAfterMs: Date.now() - 1000 }
  for (const [name, options] of Object.entries({
    'another node has signed it': async () => loopbackOf(await issue('other')),
    'its signer has expired': async () => loopbackOf(await issue('own', expired)),
    'its signer is from another cluster': async () =>
      loopbackOf(await issue('own', testTerms(), (await makeTestAuthority()).clientCa)),
    "it only shows this node's certificate": async () =>
      loopbackOf(await issue('own', testTerms(), authority.serverCa), own.client),
  }))
    it(`is refused if ${name}`, async () => assert.equal(await statusWith(await options()), 'refused'))

  it('is refused once its node is revoked', async () => {
    const revocations = [{ name: 'own', peerId: own.peerId, revokedMs: Date.now() + 3600_000 }]
    plane.plane.setCredentials({ ...registryCredentials(own), revocations })
    assert.equal(await statusWith(await loopbackOf(own.client)), 'refused')
  })

  for (const [remoteAddress, localAddress, host, expected] of [
    ['127.0.0.1', '127.0.0.1', '0.0.0.0', true],
    ['::ffff:127.0.0.1', '::ffff:127.0.0.1', '::', true],
    ['10.0.0.1', '10.0.0.1', '10.0.0.1', true],
    ['10.0.0.1', '10.0.0.1', '0.0.0.0', false],
    ['10.0.0.2', '10.0.0.1', '10.0.0.1', false],
  ] as const)
    it(`is ${expected ? 'checked' : 'refused by TLS'} from ${remoteAddress} at a listener on ${host}`, () =>
      assert.equal(isLocalClient({ remoteAddress, localAddress }, host), expected))
})
