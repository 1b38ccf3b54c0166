import assert from 'node:assert/strict'
import { rm, writeFile } from 'node:fs/promises'
import { describe, it } from 'node:test'
import { parseConfig } from '../../../lib/base/config/config-file.ts'
import { readCaBundle } from '../../../lib/cluster/trust/ca-bundle.ts'
import { subjectOf } from '../../../lib/cluster/trust/certificate-chain.ts'
import { KubeletCertificateMissingError, readKubeletFiles } from '../../../lib/cluster/trust/kubelet-files.ts'
import { tempFolder } from '../../support/temp-folder.ts'
import { k3sFilesIn, makeK3sPki } from './kubelet-pki.ts'

const pki = await makeK3sPki()
const [serving, client] = [await pki.serving('a'), await pki.client('a')]

describe("the kubelet's files", () => {
  it('are split, so that no key ends up in a certificate file', async () => {
    await using dir = await tempFolder('kubelet')
    const files = await pki.write(dir.path, { ...serving, certPem: serving.certPem + serving.keyPem }, client)
    const texts = await readKubeletFiles({ ...files, servingKey: files.servingCert }, 'a', Date.now())
    assert.equal(texts.servingCert, serving.certPem)
    assert.match(texts.servingKey, /^-----BEGIN PRIVATE KEY-----[^-]+-----END PRIVATE KEY-----\n$/)
  })

  it('are rejected if other nodes would reject them', async () => {
    await using dir = await tempFolder('kubelet')
    const mismatch = 'CERTIFICATE_MISMATCH'
    const cases = [
      [await pki.serving('b', { dns: ['b', 'a'] }), client, mismatch],
      [
        await pki.serving('a', { name: 'system:node:a', organization: 'system:nodes', dns: ['host'] }),
        client,
        mismatch,
      ],
      [await pki.serving('a', { issuer: pki.clientCa }), client, mismatch],
      [{ ...serving, keyPem: client.keyPem }, client, mismatch],
      [serving, await pki.client('b'), mismatch],
      [serving, await pki.client('a', { name: 'system:kube-proxy' }), mismatch],
      [serving, await pki.client('a', { notAfterMs: Date.now() - 1000 }), 'CERTIFICATE_EXPIRED'],
    ] as const
    for (const [index, [serving, client, code]] of cases.entries()) {
      const files = await pki.write(dir.path, serving, client)
      await assert.rejects(readKubeletFiles(files, 'a', Date.now()), { code }, `case ${index}`)
    }
  })

  it('exclude other trust keys', () => {
    const trust = { kubelet: k3sFilesIn('/agent') }
    const parse = (config: object) => parseConfig(JSON.stringify(config), '/config.yaml', { hostname: 'a' })
    assert.deepEqual(parse({ trust }).trustKubelet, trust.kubelet)
    assert.throws(() => parse({ trust: { ...trust, authority: '/ca' } }), { code: 'CONFIG_INVALID' })
  })

  it('distinguish a certificate that is not issued yet from a damaged one', async () => {
    await using dir = await tempFolder('kubelet')
    const files = await pki.write(dir.path, serving, client)
    const read = () => readKubeletFiles(files, 'a', Date.now())
    await writeFile(files.servingCert, '')
    await assert.rejects(read, (error) => !(error instanceof KubeletCertificateMissingError))
    await rm(files.servingCert)
    await assert.rejects(read, KubeletCertificateMissingError)
  })

  it('are not waited for if the kubelet has no client certificate', async () => {
    await using dir = await tempFolder('kubelet')
    const files = await pki.write(dir.path, serving, client)
    await rm(files.clientCert)
    const read = () => readKubeletFiles(files, 'a', Date.now())
    await assert.rejects(read, { code: 'TRUST_FILE_INVALID', reason: 'no-certificate' })
    await assert.rejects(read, (error) => !(error instanceof KubeletCertificateMissingError))
  })

  it('may have a CA file with only an intermediate CA, or with a leaf', async () => {
    await using dir = await tempFolder('kubelet')
    const own = await pki.subordinate()
    const files = await own.write(dir.path, await own.serving('a'), await own.client('a'))
    await writeFile(files.clientCa, await own.client('b').then(({ certPem }) => certPem))
    const texts = await readKubeletFiles(files, 'a', Date.now())
    assert.deepEqual(readCaBundle(texts.serverCa).anchors.map(subjectOf), ['server-ca'])
    assert.deepEqual(readCaBundle(texts.clientCa).certificates.map(subjectOf), ['client-ca'])
  })
})
