import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { before, describe, test } from 'node:test'
import type { CredentialSet } from '../../../lib/base/core/credentials.ts'
import { signChannelProof, verifyChannelProof } from '../../../lib/cluster/trust/channel-proof.ts'
import { makeTestCluster } from '../../support/test-trust.ts'

const binding = { key: randomBytes(32), exported: randomBytes(32) }

describe('channel proof', () => {
  let a: CredentialSet
  let b: CredentialSet
  let proof: Uint8Array

  before(async () => {
    const cluster = await makeTestCluster({ nodes: [{ name: 'a' }, { name: 'b' }] })
    ;[a, b] = [...cluster.values()] as [CredentialSet, CredentialSet]
    proof = signChannelProof(a.identityPrivateKey, 'dialer', binding)
  })

  test('a proof is valid on the connection that it was signed for', () => {
    assert.equal(verifyChannelProof(a.peerId, proof, 'dialer', binding), true)
  })

  test('a proof is invalid for another signer, role, connection or PSK', () => {
    assert.equal(verifyChannelProof(b.peerId, proof, 'dialer', binding), false)
    assert.equal(verifyChannelProof(a.peerId, proof, 'listener', binding), false)
    const elsewhere = { ...binding, exported: randomBytes(32) }
    assert.equal(verifyChannelProof(a.peerId, proof, 'dialer', elsewhere), false)
    const otherPsk = { ...binding, key: randomBytes(32) }
    assert.equal(verifyChannelProof(a.peerId, proof, 'dialer', otherPsk), false)
  })

  test('garbage, empty and oversized proofs are refused without an exception', () => {
    for (const size of [0, 1, 63, 64, 65, 100_000]) {
      assert.equal(verifyChannelProof(a.peerId, new Uint8Array(size), 'dialer', binding), false)
    }
  })
})
