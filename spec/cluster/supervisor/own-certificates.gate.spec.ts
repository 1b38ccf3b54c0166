import 'reflect-metadata'
import assert from 'node:assert/strict'
import { createHash, X509Certificate } from 'node:crypto'
import { globSync } from 'node:fs'
import { chmod, mkdir, readFile, rm, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import * as x509 from '@peculiar/x509'
import { createConfig } from '../../../lib/base/config/create-config.ts'
import type { KeyPair } from '../../../lib/base/core/credentials.ts'
import { systemClock } from '../../../lib/base/system/clock.ts'
import { removeUnusedKeys, renewOwnCertificates } from '../../../lib/cluster/supervisor/own-certificates.ts'
import { makeCertificateKey } from '../../../lib/cluster/trust/certificate-key.ts'
import { crossSign } from '../../../lib/cluster/trust/certificates.ts'
import { loadCredentials } from '../../../lib/cluster/trust/files.ts'
import { makeIdentityPem, readIdentity } from '../../../lib/cluster/trust/identity.ts'
import { formatRevocations, signRevocation } from '../../../lib/cluster/trust/revocation-list.ts'
import { type TempFolder, tempFolder } from '../../support/temp-folder.ts'
import { makeForeignCertificate } from '../trust/foreign-pki.ts'

const dayMs = 86_400_000

/** A CA as other tools generate it, whose key identifier is not the SHA-1 of its key. */
function makeCa(name: string): Promise<KeyPair> {
  const identifier = createHash('sha256').update(name).digest('hex').slice(0, 40)
  return makeForeignCertificate({
    name,
    ca: {},
    notAfterMs: Date.now() + 3650 * dayMs,
    extensions: [
      new x509.SubjectKeyIdentifierExtension(identifier),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign, true),
    ],
  })
}

describe('a node that issues its own certificates from a mounted authority', () => {
  let folder: TempFolder
  let old: { server: KeyPair; client: KeyPair }
  const psk = 'ab'.repeat(32)

  const write = (server: string, serverKey: string, client: string, clientKey: string, keys: string) =>
    Promise.all(
      Object.entries({
        'server-ca.crt': server,
        'server-ca.key': serverKey,
        'client-ca.crt': client,
        'client-ca.key': clientKey,
        psk: keys,
      }).map(([name, text]) => writeFile(join(folder.path, name), text, { mode: 0o600 })),
    )
  const config = () =>
    createConfig(
      {
        node: { name: 'node-1' },
        dataDir: 'data',
        trust: { authority: '.' },
        p2p: { advertise: '192.0.2.1' },
        // With a wildcard, any new address of this host would cause a renewal.
        registry: { listen: '127.0.0.1:6443' },
      },
      { folder: folder.path },
    )
  const renew = (laterMs = 0) => {
    const clock = { ...systemClock, wallMs: () => Date.now() + laterMs }
    return renewOwnCertificates(folder.path, { config: config(), clock }, 0)
  }
  const load = () => loadCredentials(config().trust, 'node-1', Date.now())

  before(async () => {
    folder = await tempFolder('authority')
    old = { server: await makeCa('server CA'), client: await makeCa('client CA') }
    await write(old.server.certPem, old.server.keyPem, old.client.certPem, old.client.keyPem, psk)
  })
  after(() => folder[Symbol.asyncDispose]())

  it('issues them once with its name and address, including from an external CA', async () => {
    assert.equal(await renew(), true)
    assert.equal(await renew(), false)
    const { serving, client } = await load()
    const certificate = new X509Certificate(serving.certPem)
    assert.equal(certificate.checkHost('node-1'), 'node-1')
    assert.equal(certificate.checkIP('192.0.2.1'), '192.0.2.1')
    for (const [pair, ca] of [
      [serving, old.server],
      [client, old.client],
    ] as const) {
      assert.equal(new X509Certificate(pair.certPem).checkIssued(new X509Certificate(ca.certPem)), true)
    }
  })

  it('renews them at two thirds of their lifetime and keeps its identity', async () => {
    const { peerId, serving } = await load()
    assert.equal(await renew(50 * dayMs), false)
    assert.equal(await renew(61 * dayMs), true)
    assert.equal(await renew(), true, 'those were made by a clock that was ahead')
    const next = await load()
    assert.equal(next.peerId, peerId)
    assert.notEqual(next.serving.certPem, serving.certPem)
  })

  it('removes its keys at shutdown unless hosts.toml references them, and keeps its identity', async () => {
    await renew()
    const { peerId } = await load()
    const certsDir = join(folder.path, 'certs.d')
    const stopping = { ...config(), certsDir, manageHosts: true, removeHostsAtStop: true }
    await mkdir(join(certsDir, '_default'), { recursive: true })
    await writeFile(join(certsDir, '_default', 'hosts.toml'), `client = "${stopping.trust.clientKey}"`)
    await removeUnusedKeys(stopping)
    assert.equal((await load()).peerId, peerId)
    await rm(certsDir, { recursive: true })
    await removeUnusedKeys(stopping)
    const left = globSync('**/{*.key,psk}', { cwd: stopping.dataDir }).map((path) => basename(path))
    assert.deepEqual(left, ['identity.key'])
    assert.equal(await renew(), true)
    assert.equal((await load()).peerId, peerId)
  })

  it('replaces any damaged file, and keeps its identity unless that is the file', async () => {
    const { revocations: _, ...files } = config().trust
    const otherKey = makeCertificateKey()
    for (const file of Object.values(files)) {
      const text = await readFile(file, 'utf8')
      for (const damaged of ['', '\0'.repeat(text.length), text.slice(0, 33), otherKey]) {
        const { peerId } = await load()
        await writeFile(file, damaged)
        assert.equal(await renew(), true)
        assert.equal((await load()).peerId === peerId, file !== files.identity, file)
      }
    }
  })

  it('replaces a directory that stands in place of its symbolic link', async () => {
    const issued = join(config().dataDir, 'issued')
    await rm(issued)
    await mkdir(issued)
    await writeFile(config().trust.clientKey, '', { mode: 0o600 })
    await renew()
    assert.equal((await load()).nodeName, 'node-1')
  })

  it('replaces a key that other users can read', async () => {
    const { client } = await load()
    await chmod(config().trust.clientKey, 0o644)
    await renew()
    assert.notEqual((await load()).client.keyPem, client.keyPem)
  })

  it('keeps revocations received from peers', async () => {
    await renew()
    const { peerId } = readIdentity(makeIdentityPem())
    const revoked = { name: 'node-9', peerId, revokedMs: Date.now() }
    const list = formatRevocations([signRevocation(revoked, old.server)])
    await writeFile(config().trust.revocations ?? '', list)
    assert.equal(await renew(), false)
    assert.deepEqual(
      (await load()).revocations?.map(({ name }) => name),
      ['node-9'],
    )
  })

  it('follows a new CA and PSK through the three steps of a rotation', async () => {
    const { peerId } = await load()
    const next = { server: await makeCa('server CA'), client: await makeCa('client CA') }
    const newPsk = 'cd'.repeat(32)
    const both = (a: KeyPair, b: KeyPair) => a.certPem + b.certPem
    const steps: readonly (readonly [string, string, string, string, string])[] = [
      [
        both(old.server, next.server),
        old.server.keyPem,
        both(old.client, next.client),
        old.client.keyPem,
        `${psk}\n${newPsk}`,
      ],
      [
        both(next.server, old.server),
        next.server.keyPem,
        both(next.client, old.client),
        next.client.keyPem,
        `${newPsk}\n${psk}`,
      ],
      [next.server.certPem, next.server.keyPem, next.client.certPem, next.client.keyPem, newPsk],
    ]
    const served: string[] = []
    for (const step of steps) {
      await write(...step)
      assert.equal(await renew(), true)
      const { serving, keyring, peerId: now } = await load()
      assert.equal(now, peerId)
      served.push(serving.certPem)
      assert.equal(keyring.length, step[4].split('\n').length)
    }
    assert.notEqual(served[0], served[1])
    assert.equal(served[1], served[2])
  })

  it('refuses an authority whose keys others may read', async () => {
    await writeFile(join(folder.path, 'psk'), psk)
    await chmod(join(folder.path, 'psk'), 0o644)
    await assert.rejects(renew(), { code: 'TRUST_FILE_UNSAFE' })
  })
})

it('a cross-signed root carries the key identifier of its issuer', async () => {
  const [from, to] = [await makeCa('old'), await makeCa('new')]
  const terms = {
    notBeforeMs: Date.now(),
    notAfterMs: Date.now() + dayMs,
  }
  const crossed = new X509Certificate(await crossSign(to.certPem, from, terms))
  assert.equal(crossed.checkIssued(new X509Certificate(from.certPem)), true)
})
