import assert from 'node:assert/strict'
import { X509Certificate } from 'node:crypto'
import { describe, it } from 'node:test'
import { createValue } from '../../../lib/base/core/value.ts'
import { systemClock } from '../../../lib/base/system/clock.ts'
import { makeAttestation } from '../../../lib/cluster/trust/attestation.ts'
import { AttestationStore } from '../../../lib/cluster/trust/attestation-store.ts'
import { clientAuthUsage, serverAuthUsage } from '../../../lib/cluster/trust/certificate-chain.ts'
import { kubeletOf, kubeletOfServing } from '../../../lib/cluster/trust/kubelet-names.ts'
import { recordingLog, recordingMetrics } from '../../support/fake-cluster.ts'
import { tempFolder } from '../../support/temp-folder.ts'
import { makeTestCredentials } from '../../support/test-trust.ts'
import { type ForeignTerms, makeForeignCertificate } from './foreign-pki.ts'
import { makeK3sPki } from './kubelet-pki.ts'

const certificate = async (terms: ForeignTerms) =>
  new X509Certificate((await makeForeignCertificate(terms)).certPem)
const kubelet = { name: 'system:node:a', organization: 'system:nodes' }

describe("a kubelet's certificate", () => {
  it('has the user name and the group of a node', async () => {
    const long = 'a'.repeat(253)
    const cases: readonly (readonly [ForeignTerms, string | undefined])[] = [
      [kubelet, 'a'],
      [{ ...kubelet, name: `system:node:${long}` }, long],
      [{ name: 'system:node:a' }, undefined],
      [{ ...kubelet, name: 'system:node:' }, undefined],
      [{ ...kubelet, name: 'a' }, undefined],
      [{ ...kubelet, organization: 'system:nodes-2' }, undefined],
      [{ name: 'system:node:a\nO=system:nodes'.replace('=', '\\=') }, undefined],
      [{ name: 'system:kube-proxy' }, undefined],
      [{ name: 'system:admin', organization: 'system:masters' }, undefined],
    ]
    for (const [terms, name] of cases) assert.equal(kubeletOf(await certificate(terms)), name, terms.name)
  })

  it('for serving has that subject or the shape that K3s issues, and the usage serverAuth', async () => {
    const usages = [serverAuthUsage]
    const cases: readonly (readonly [ForeignTerms, string | undefined])[] = [
      [{ ...kubelet, usages, dns: ['b'] }, 'a'],
      [{ name: 'a', usages, dns: ['a', 'localhost'] }, 'a'],
      [{ name: 'a', dns: ['a'] }, undefined],
      [{ name: 'a', usages: [clientAuthUsage], dns: ['a'] }, undefined],
      [{ name: 'kube-apiserver', usages, dns: ['kubernetes', 'a'] }, undefined],
      [{ name: 'k3s', organization: 'k3s', usages, dns: ['k3s', 'a'] }, undefined],
    ]
    for (const [terms, name] of cases)
      assert.equal(kubeletOfServing(await certificate(terms)), name, JSON.stringify(terms))
  })

  it('is the only kind that makes a member, and only under the name in its subject', async () => {
    await using dataDir = await tempFolder('kubelets')
    const pki = await makeK3sPki()
    const credentialsOf = async (name: string, terms?: Partial<ForeignTerms>) => ({
      ...(await makeTestCredentials(name)),
      serverCaPem: pki.serverCa.certPem,
      serving: await pki.serving(name, terms),
      kubeletsOnly: true,
    })
    const store = new AttestationStore({
      credentials: createValue(await credentialsOf('self')),
      dataDir: dataDir.path,
      clock: systemClock,
      logger: recordingLog(),
      metrics: recordingMetrics(),
    })
    const admit = async (...terms: Parameters<typeof credentialsOf>) =>
      store.admit(makeAttestation(await credentialsOf(...terms)).bytes)
    assert.equal(await admit('kube-apiserver', { dns: ['kubernetes', 'a'] }), undefined)
    for (const subject of [{}, kubelet]) {
      const member = await admit('a', { ...subject, dns: ['a', 'b'], ips: ['192.0.2.1'] })
      assert.ok(member !== undefined)
      assert.deepEqual(
        ['a', 'b', '192.0.2.1', 'system:node:a'].filter((name) => store.isNamed(member, name)),
        ['a'],
      )
    }
    await store.stop()
  })
})
