import { createPrivateKey, randomUUID } from 'node:crypto'
import { mkdir, readdir, readlink, rename, rm, symlink } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { joinedTrustFolder, trustFileNames } from '../../base/config/trust-files.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import type { CredentialSet } from '../../base/core/credentials.ts'
import { describeError, ignoreErrors, StarlingError, systemErrorCode } from '../../base/core/errors.ts'
import { readCertificates, subjectOf } from '../trust/certificate-chain.ts'
import { makeCertificateKey } from '../trust/certificate-key.ts'
import { commonNameOf } from '../trust/common-name.ts'
import { checkCredentials } from '../trust/files.ts'
import { folderError, writeFolder } from '../trust/folder.ts'
import { makeIdentityPem, readIdentity } from '../trust/identity.ts'
import { kubeletOf } from '../trust/kubelet-names.ts'
import {
  formatRevocations,
  mergeRevocations,
  readRevocations,
  type SignedRevocation,
} from '../trust/revocation-list.ts'
import { readTrustText } from '../trust/text.ts'
import { writePrivateFile } from './private-file.ts'

const newIdentityFile = 'identity.new'
const pemBegins = '-----BEGIN'

type TrustFile = keyof typeof trustFileNames

/** File contents of a trust directory. `revocations` is empty if no node is revoked. */
export type TrustFolder = Readonly<Record<TrustFile, string>>

/** Private keys that a node generates. They never leave the node. */
export type NodeKeys = Pick<TrustFolder, 'identity' | 'servingKey' | 'clientKey'>

const allFiles = Object.keys(trustFileNames) as TrustFile[]
const secretFiles: ReadonlySet<TrustFile> = new Set(['identity', 'servingKey', 'clientKey', 'psk'])

export function makeNodeKeys(identity = makeIdentityPem()): NodeKeys {
  return { identity, servingKey: makeCertificateKey(), clientKey: makeCertificateKey() }
}

/**
 * Whether the keys belong to a node with a different name, as on a machine cloned from a disk image. A clone needs its
 * own keys, or the cluster treats both machines as one node.
 */
export function belongsToAnotherNode(
  { clientCert }: Pick<TrustFolder, 'clientCert'>,
  nodeName: string,
): boolean {
  try {
    const [leaf] = readCertificates(clientCert)
    if (leaf === undefined) return false
    const owner = commonNameOf(kubeletOf(leaf) ?? subjectOf(leaf))
    return owner.toLowerCase() !== commonNameOf(nodeName).toLowerCase()
  } catch {
    // An unreadable certificate is reissued for the existing keys.
    return false
  }
}

/**
 * Returns this node's identity key (PEM), generating it if necessary. A new key is saved next to the trust directory
 * immediately: a server registers its identity before its node joins, and must keep it across a crash.
 * @throws StarlingError TRUST_FILE_UNSAFE, TRUST_FILE_INVALID, DISK_FULL
 */
export async function ownIdentity(dataDir: string, nodeName: string): Promise<string> {
  const kept = await storedIdentity(dataDir, joinedTrustFolder, nodeName)
  if (kept !== undefined) return kept
  const identityPem = makeIdentityPem()
  // Store the node name before the PEM block, where parsers ignore it (RFC 7468 §2).
  await writePrivateFile(join(dataDir, newIdentityFile), `${nodeName}\n${identityPem}`)
  return identityPem
}

/**
 * Returns the stored identity key for this node name, even if the trust directory is incomplete. A damaged key counts as missing.
 * @throws StarlingError TRUST_FILE_UNSAFE, TRUST_FILE_INVALID
 */
export async function storedIdentity(
  dataDir: string,
  folder: string,
  nodeName: string,
): Promise<string | undefined> {
  const clientCert = await readIfIntact(join(dataDir, folder, trustFileNames.clientCert), false)
  if (clientCert === undefined || !belongsToAnotherNode({ clientCert }, nodeName)) {
    const identity = await readIfIntact(join(dataDir, folder, trustFileNames.identity), true)
    if (identity !== undefined && parses(readIdentity, identity)) return identity
  }
  const fresh = await readIfIntact(join(dataDir, newIdentityFile), true)
  const [madeFor = ''] = fresh?.split(pemBegins, 1) ?? []
  const identity = madeFor === '' || madeFor === `${nodeName}\n` ? fresh?.slice(madeFor.length) : undefined
  return identity !== undefined && parses(readIdentity, identity) ? identity : undefined
}

function parses(parse: (pem: string) => unknown, pem: string): boolean {
  return ignoreErrors(() => parse(pem)) !== undefined
}

/**
 * Reads a file that the node generated. Returns undefined if it is missing, empty or not text, as after a power loss.
 * @throws StarlingError TRUST_FILE_UNSAFE; TRUST_FILE_INVALID if the file may be intact but cannot be read
 */
export async function readIfIntact(file: string, secret: boolean): Promise<string | undefined> {
  try {
    return (await readTrustText(file, { what: 'a trust file', secret })).text
  } catch (error) {
    const isInvalid = error instanceof StarlingError && error.code === 'TRUST_FILE_INVALID'
    if (isInvalid && [undefined, 'ENOENT', 'ENOTDIR'].includes(systemErrorCode(error.cause))) return undefined
    throw error
  }
}

/**
 * Reads the trust directory without validating its certificates. Returns undefined if a required file is missing or a key is damaged.
 * @throws StarlingError TRUST_FILE_UNSAFE
 */
export async function readTrustFolder(
  dataDir: string,
  folder: string = joinedTrustFolder,
): Promise<TrustFolder | undefined> {
  const texts: Partial<Record<TrustFile, string>> = {}
  for (const key of allFiles) {
    const file = join(dataDir, folder, trustFileNames[key])
    const options = { what: 'a trust file', secret: secretFiles.has(key) }
    const read = await readTrustText(file, options).catch((error: unknown) => {
      if (error instanceof StarlingError && error.code === 'TRUST_FILE_INVALID') return undefined
      throw error
    })
    if (read === undefined && key !== 'revocations') return undefined
    texts[key] = read?.text ?? ''
  }
  const found = texts as TrustFolder
  const hasKeys = [found.servingKey, found.clientKey].every((key) => parses(createPrivateKey, key))
  return hasKeys && parses(readIdentity, found.identity) ? found : undefined
}

/**
 * Validates the contents of a trust directory.
 * @throws StarlingError TRUST_FILE_INVALID, CERTIFICATE_EXPIRED, CERTIFICATE_MISMATCH
 */
export function checkTrustFolder(
  texts: TrustFolder,
  { trust, node }: NodeConfig,
  nowMs: number,
): CredentialSet {
  const files = allFiles
    .filter((key) => texts[key] !== '')
    .map((key) => [key, { text: texts[key], file: trust[key] }])
  return checkCredentials(Object.fromEntries(files), node.name, nowMs)
}

/**
 * Merges the given revocations with those on disk, which may have come from peers, and serializes the result. An
 * invalid stored list, for example after a CA rotation, is discarded because it will be received again.
 */
export async function withStoredRevocations(
  received: readonly SignedRevocation[],
  serverCaPem: string,
  dataDir: string,
  folder: string = joinedTrustFolder,
): Promise<string> {
  const file = join(dataDir, folder, trustFileNames.revocations)
  const kept = await readTrustText(file, { what: 'the revocation list', secret: false })
    .then(({ text }) => readRevocations(text, serverCaPem, file))
    .catch(() => [])
  const all = mergeRevocations(received, kept)
  return all.length === 0 ? '' : formatRevocations(all)
}

/**
 * Atomically replaces the trust directory by writing a new version and switching a symlink, so that readers never see a
 * certificate without its key. The previous version is kept for readers that are still using it.
 * @throws StarlingError DISK_FULL, TRUST_FILE_INVALID
 */
export async function writeTrustFolder(
  dataDir: string,
  texts: TrustFolder,
  folder: string = joinedTrustFolder,
): Promise<void> {
  // The trust directory is a symlink to the current version.
  const versionsFolder = `${folder}.d`
  const versions = join(dataDir, versionsFolder)
  const link = join(dataDir, folder)
  const version = randomUUID()
  const before = await readlink(link).catch(() => '')
  const content = allFiles
    .filter((key) => texts[key] !== '')
    .map((key) => [trustFileNames[key], { text: texts[key], secret: secretFiles.has(key) }])
  try {
    await mkdir(versions, { recursive: true, mode: 0o700 })
    await writeFolder(versions, version, Object.fromEntries(content))
    const temporary = `${link}.${version}`
    await symlink(join(versionsFolder, version), temporary)
    await rename(temporary, link).catch(async (error) => {
      await rm(temporary, { force: true })
      throw error
    })
  } catch (cause) {
    await rm(join(versions, version), { recursive: true, force: true }).catch(() => undefined)
    // The message omits the versioned directory, so that a repeated failure has the same message.
    if (cause instanceof StarlingError) throw folderError(link, cause.cause)
    if (['ENOSPC', 'EDQUOT'].includes(systemErrorCode(cause) ?? '')) throw folderError(link, cause)
    throw new StarlingError(
      'TRUST_FILE_INVALID',
      `cannot replace the trust directory: ${describeError(cause)}`,
      {
        hint: 'if this path is a directory that Starling did not create, move it elsewhere',
        position: { file: link },
        cause,
      },
    )
  }
  await rm(join(dataDir, newIdentityFile), { force: true })
  for (const old of await readdir(versions)) {
    if (old === version || old === basename(before)) continue
    await rm(join(versions, old), { recursive: true, force: true })
  }
}

/**
 * Removes the PSK and the certificate keys from a trust directory. Keeps the revocations, and the identity key so that
 * the cluster recognizes the node when it returns.
 */
export async function removeKeys(dataDir: string, folder: string): Promise<void> {
  const versions = join(dataDir, `${folder}.d`)
  const current = basename(await readlink(join(dataDir, folder)).catch(() => ''))
  for (const version of await readdir(versions).catch(() => [])) {
    if (version !== current) await rm(join(versions, version), { recursive: true, force: true })
  }
  for (const key of ['servingKey', 'clientKey', 'psk'] as const)
    await rm(join(dataDir, folder, trustFileNames[key]), { force: true })
}
