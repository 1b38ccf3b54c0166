import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { createPrivateKey, randomBytes } from 'node:crypto'
import { chmod, mkdir, mkdtemp, readFile, rm, symlink, unlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, beforeEach, describe, test } from 'node:test'
import type { TrustFiles } from '../../../lib/base/core/config.ts'
import type { CredentialSet } from '../../../lib/base/core/credentials.ts'
import type { StarlingError } from '../../../lib/base/core/errors.ts'
import { createValue } from '../../../lib/base/core/value.ts'
import { checkAttestation, makeAttestation } from '../../../lib/cluster/trust/attestation.ts'
import { clientAuthUsage, serverAuthUsage } from '../../../lib/cluster/trust/certificate-chain.ts'
import { loadCredentials } from '../../../lib/cluster/trust/files.ts'
import { assertError, type ExpectedError } from '../../support/errors.ts'
import {
  makeTestAuthority,
  makeTestCredentials,
  type TestAuthority,
  writeTestCredentials,
} from '../../support/test-trust.ts'
import { makeForeignCertificate } from './foreign-pki.ts'

let root: string
let authority: TestAuthority
let good: CredentialSet
let files: TrustFiles
let count = 0

before(async () => {
  root = await mkdtemp(join(tmpdir(), 'starling-trust-'))
  authority = await makeTestAuthority()
  good = await makeTestCredentials('node-1', { authority })
})
after(() => rm(root, { recursive: true, force: true }))
beforeEach(async () => {
  count += 1
  files = await writeTestCredentials(join(root, `${count}`), good)
})

/** Expects that loading fails with this error, and that the error includes a fix. */
async function refused(expected: ExpectedError, nowMs = Date.now(), nodeName = 'node-1'): Promise<void> {
  await assert.rejects(
    loadCredentials(files, nodeName, nowMs),
    (error: StarlingError) => assertError(error, expected) && error.hint !== undefined,
  )
}

describe('loading credentials', () => {
  test('valid credentials load completely', async () => {
    const { identityPrivateKey, ...loaded } = await loadCredentials(files, 'node-1', Date.now())
    const { identityPrivateKey: expectedKey, ...expected } = good
    assert.ok(identityPrivateKey.equals(expectedKey))
    assert.deepEqual(
      { ...loaded, identityPublicKey: Buffer.from(loaded.identityPublicKey) },
      { ...expected, identityPublicKey: Buffer.from(expected.identityPublicKey) },
    )
  })

  for (const file of ['psk', 'identity', 'servingKey', 'clientKey'] as const) {
    test(`${file} is rejected with its mode and a fix if other users can access it`, async () => {
      for (const mode of [0o640, 0o604, 0o660, 0o610]) {
        await chmod(files[file], mode)
        const values = [`0${mode.toString(8)}`, `chmod 600 ${files[file]}`]
        await refused({ code: 'TRUST_FILE_UNSAFE', file: files[file], values })
      }
      await chmod(files[file], 0o400)
      await loadCredentials(files, 'node-1', Date.now())
    })
  }

  test('certificates may be world-readable, and files may be symbolic links', async () => {
    await chmod(files.servingCert, 0o644)
    const link = join(root, `${count}`, 'link')
    await symlink(files.servingKey, link)
    await loadCredentials({ ...files, servingKey: link }, 'node-1', Date.now())
  })

  for (const file of [
    'psk',
    'identity',
    'servingKey',
    'servingCert',
    'serverCa',
    'clientKey',
    'clientCert',
    'clientCa',
  ] as const) {
    test(`the error names ${file} if it is missing, empty, binary, oversized or not a regular file`, async () => {
      const path = files[file]
      const expectError = async (expected: ExpectedError): Promise<void> => {
        await refused({ code: 'TRUST_FILE_INVALID', file: path, ...expected })
        await rm(path, { recursive: true, force: true })
      }
      await unlink(path)
      await expectError({ reason: 'missing' })
      await writeFile(path, '', { mode: 0o600 })
      await expectError({ reason: 'empty' })
      await writeFile(path, Uint8Array.of(0x30, 0x82, 0, 0xff), { mode: 0o600 })
      await expectError({ reason: 'binary' })
      await writeFile(path, '#'.repeat(2 ** 20 + 1), { mode: 0o600 })
      await expectError({ reason: 'too-large', values: ['1 MiB'] })
      await mkdir(path, { mode: 0o700 })
      await expectError({ reason: 'not-a-file', values: ['directory'] })
      execFileSync('mkfifo', [path])
      await expectError({ reason: 'not-a-file', values: ['pipe'] })
      await symlink('/dev/zero', path)
      await expectError({ reason: 'not-a-file', values: ['device'] })
      await symlink(path, path)
      await expectError({ reason: 'unreadable', systemCode: 'ELOOP' })
      await writeFile(path, 'hello\n', { mode: 0o600 })
      const isKey = file === 'identity' || file.endsWith('Key')
      await expectError({ reason: file === 'psk' ? 'syntax' : isKey ? 'no-key' : 'no-certificate' })
    })
  }

  test('the PSK may use Windows encodings, but files that containerd reads must be plain PEM', async () => {
    const { keyring } = await loadCredentials(files, 'node-1', Date.now())
    await writeFile(files.psk, Buffer.from(`\ufeff${await readFile(files.psk, 'utf8')}`, 'utf16le'))
    assert.deepEqual((await loadCredentials(files, 'node-1', Date.now())).keyring, keyring)
    const ca = await readFile(files.serverCa, 'utf8')
    await writeFile(files.serverCa, `\ufeff${ca}`)
    await refused({ reason: 'byte-order-mark', file: files.serverCa, values: ['containerd'] })
    await writeFile(files.serverCa, Buffer.from(`\ufeff${ca}`, 'utf16le'))
    await refused({ reason: 'byte-order-mark', file: files.serverCa, values: ['UTF-16'] })
  })

  test('invalid paths are rejected', async () => {
    const good = files
    for (const [path, systemCode] of [
      ['/nowhere\0/psk', 'ERR_INVALID_ARG_VALUE'],
      [`/${'x'.repeat(4096)}`, 'ENAMETOOLONG'],
      [`${good.psk}/psk`, 'ENOTDIR'],
    ] as const) {
      files = { ...good, psk: path }
      await refused({ code: 'TRUST_FILE_INVALID', systemCode })
    }
  })

  test('a PSK under 32 bytes is refused', async () => {
    await writeFile(files.psk, randomBytes(31).toString('hex'))
    await refused({
      code: 'TRUST_FILE_INVALID',
      reason: 'key-too-short',
      line: 1,
      values: ['31 bytes', '32'],
    })
  })

  test('a malformed, encrypted or non-Ed25519 identity key is rejected', async () => {
    await writeFile(files.identity, good.serving.keyPem)
    await refused({ code: 'TRUST_FILE_INVALID', reason: 'key-type', values: [/\bec\b/, 'Ed25519'] })
    await writeFile(files.identity, good.serving.certPem)
    await refused({ code: 'TRUST_FILE_INVALID', reason: 'no-key' })
    const options = { type: 'pkcs8', format: 'pem', cipher: 'aes-256-cbc', passphrase: 'x' } as const
    await writeFile(files.identity, good.identityPrivateKey.export(options))
    await refused({ code: 'TRUST_FILE_INVALID', reason: 'encrypted-key', values: ['openssl pkey'] })
    await writeFile(files.identity, '-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n')
    await refused({ code: 'TRUST_FILE_INVALID', reason: 'invalid-key' })
  })

  test('a certificate that does not match its key is refused', async () => {
    await writeFile(files.servingKey, good.client.keyPem)
    const mismatch = { code: 'CERTIFICATE_MISMATCH', reason: 'key-mismatch' } as const
    await refused({ ...mismatch, file: files.servingCert, values: ['"node-1"', files.servingKey] })
    await writeFile(files.servingKey, good.serving.keyPem)
    await writeFile(files.clientKey, good.serving.keyPem)
    await refused({ ...mismatch, file: files.clientCert, values: [files.clientKey] })
  })

  test('the error explains that the leaf certificate must come first in a chain', async () => {
    await writeFile(files.servingCert, good.serverCaPem + good.serving.certPem)
    await refused({
      code: 'CERTIFICATE_MISMATCH',
      reason: 'key-mismatch',
      values: [/put the matching certificate first/],
    })
  })

  test('a certificate of another CA is refused', async () => {
    const foreign = await makeTestAuthority()
    await writeFile(files.serverCa, foreign.serverCa.certPem)
    const untrusted = { code: 'CERTIFICATE_MISMATCH', reason: 'untrusted' } as const
    await refused({
      ...untrusted,
      file: files.servingCert,
      values: ['"node-1"', '"test server CA"', files.serverCa],
    })
    await writeFile(files.serverCa, good.serverCaPem)
    await writeFile(files.clientCa, foreign.clientCa.certPem)
    await refused({ ...untrusted, file: files.clientCert, values: [files.clientCa] })
  })

  test('a CA file that is malformed, contains a leaf or lacks a root is rejected', async () => {
    await writeFile(files.serverCa, good.serverCaPem + good.serving.certPem)
    await refused({ code: 'TRUST_FILE_INVALID', reason: 'not-a-ca', values: ['"node-1"'] })
    const middle = await makeForeignCertificate({ name: 'middle', issuer: authority.serverCa, ca: {} })
    await writeFile(files.serverCa, middle.certPem)
    await refused({ code: 'TRUST_FILE_INVALID', reason: 'no-root' })
    await writeFile(files.serverCa, '-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n')
    await refused({ code: 'TRUST_FILE_INVALID', reason: 'invalid-certificate' })
  })

  test('expired and not yet valid certificates are refused with the date', async () => {
    const invalid = {
      code: 'CERTIFICATE_EXPIRED',
      file: files.servingCert,
      values: ['"node-1"', /\d{4}-\d\d-\d\d/],
    } as const
    await refused({ ...invalid, reason: 'expired' }, Date.now() + 2 * 86_400_000)
    await refused({ ...invalid, reason: 'not-yet-valid' }, Date.now() - 86_400_000)
  })

  test('the error for an expired CA names the CA file', async () => {
    const old = await makeForeignCertificate({ name: 'old', ca: {}, notAfterMs: Date.now() - 1000 })
    const serving = await makeForeignCertificate({ name: 'node-1', issuer: old, dns: ['node-1'] })
    files = await writeTestCredentials(join(root, `${count}`), { ...good, serverCaPem: old.certPem, serving })
    await refused({ code: 'CERTIFICATE_EXPIRED', reason: 'expired', file: files.serverCa, values: ['"old"'] })
  })

  test('certificates with the wrong extended key usage are rejected', async () => {
    const serving = await makeForeignCertificate({
      name: 'node-1',
      issuer: authority.serverCa,
      usages: [clientAuthUsage],
    })
    files = await writeTestCredentials(join(root, `${count}`), { ...good, serving })
    await refused({ code: 'TRUST_FILE_INVALID', reason: 'invalid-certificate', values: ['serverAuth'] })
    const client = await makeForeignCertificate({
      name: 'node-1',
      issuer: authority.clientCa,
      usages: [serverAuthUsage],
    })
    files = await writeTestCredentials(join(root, `${count}`), { ...good, client })
    await refused({ code: 'TRUST_FILE_INVALID', reason: 'invalid-certificate', values: ['clientAuth'] })
  })

  test('a serving certificate that names another PeerId, or not this node, is refused', async () => {
    const other = await makeTestCredentials('node-1', { authority })
    files = await writeTestCredentials(join(root, `${count}`), { ...good, serving: other.serving })
    await refused({
      code: 'CERTIFICATE_MISMATCH',
      reason: 'peer-id-mismatch',
      values: [other.peerId, files.identity, good.peerId],
    })
    files = await writeTestCredentials(join(root, `${count}`), good)
    await refused(
      {
        code: 'CERTIFICATE_MISMATCH',
        reason: 'name-mismatch',
        values: ['"node-2"', 'node.name', 'DNS:node-1'],
      },
      Date.now(),
      'node-2',
    )
  })

  for (const key of ['rsa2048', 'p384'] as const) {
    test(`external PKI files with ${key} keys and an intermediate load and yield a valid attestation`, async () => {
      const ca = await makeForeignCertificate({ name: 'root', key, ca: {} })
      const middle = await makeForeignCertificate({ name: 'middle', key, issuer: ca, ca: { pathLength: 0 } })
      const leaf = await makeForeignCertificate({
        name: 'system:node:node-1',
        key,
        issuer: middle,
        usages: [serverAuthUsage, clientAuthUsage],
        dns: ['node-1'],
      })
      const type = key === 'rsa2048' ? 'pkcs1' : 'sec1'
      const keyPem = createPrivateKey(leaf.keyPem).export({ type, format: 'pem' }).toString()
      const pair = { certPem: leaf.certPem + middle.certPem + ca.certPem, keyPem }
      const set = { ...good, serverCaPem: ca.certPem, clientCaPem: ca.certPem, serving: pair, client: pair }
      files = await writeTestCredentials(join(root, `${count}`), set)
      const loaded = await loadCredentials(files, 'node-1', Date.now())
      const { bytes } = makeAttestation(loaded)
      assert.equal(checkAttestation(bytes, ca.certPem, Date.now()).peerId, good.peerId)
    })
  }

  test('a key preceded by EC parameters, as written by openssl ecparam, is accepted', async () => {
    const leaf = await makeForeignCertificate({ name: 'node-1', issuer: authority.serverCa, dns: ['node-1'] })
    const sec1 = createPrivateKey(leaf.keyPem).export({ type: 'sec1', format: 'pem' }).toString()
    const parameters = '-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n'
    const serving = { certPem: leaf.certPem, keyPem: parameters + sec1 }
    files = await writeTestCredentials(join(root, `${count}`), { ...good, serving })
    await loadCredentials(files, 'node-1', Date.now())
  })
})

test('subscribers receive credential updates until they unsubscribe', async () => {
  const credentials = createValue(good)
  const next = await makeTestCredentials('node-1', { authority })
  const seen: CredentialSet[] = []
  const end = credentials.subscribe((set) => seen.push(set))
  credentials.set(next)
  end()
  credentials.set(good)
  assert.deepEqual(seen, [next])
  assert.equal(credentials.current(), good)
})
