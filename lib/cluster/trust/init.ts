import { isIP } from 'node:net'
import { join } from 'node:path'
import { maxNodeNameLength } from '../../base/core/config.ts'
import type { ErrorReason } from '../../base/core/error-reason.ts'
import { StarlingError } from '../../base/core/errors.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import { authorityFolder, type FileAuthority, issueNodeCertificates, openAuthority } from './authority.ts'
import { exists, makeParentFolder, writeFolder } from './folder.ts'
import { makeIdentityPem, readIdentity } from './identity.ts'
import { backdateMs } from './revocation-list.ts'

const dayMs = 86_400_000
export const authorityDays = 3650
const maxDays = 36_500
export const defaultTrustDays = 365

const namePattern = /^[A-Za-z0-9](?:[A-Za-z0-9._-]*[A-Za-z0-9])?$/
const hostPattern =
  /^(?=.{1,253}$)[A-Za-z0-9](?:[A-Za-z0-9-]*[A-Za-z0-9])?(?:\.[A-Za-z0-9](?:[A-Za-z0-9-]*[A-Za-z0-9])?)*$/

export interface TrustNode {
  readonly name: string
  /** IPv4 and IPv6 addresses and host names, without ports. */
  readonly addresses: readonly string[]
}

export interface InitTrustOptions {
  readonly dir: string
  readonly nodes: readonly TrustNode[]
  /** Validity of the nodes' certificates; never longer than that of the CA. */
  readonly days?: number
  /** Wall clock, milliseconds since 1970. */
  readonly nowMs?: number
}

export interface InitTrustResult {
  /** Path of the CA directory, DIR/ca. */
  readonly authorityDir: string
  readonly authority: 'created' | 'reused'
  readonly nodes: readonly {
    readonly name: string
    readonly dir: string
    /** `kept` means that the node's directory already existed and was not modified. */
    readonly state: 'created' | 'kept'
    readonly peerId: PeerId | undefined
  }[]
  /** Unix time at which the new certificates expire. */
  readonly notAfterMs: number
}

/**
 * Parses `NAME` or `NAME=address,address`. IPv6 addresses may be enclosed in brackets.
 * @throws StarlingError USAGE
 */
export function parseNodeArgument(text: string): TrustNode {
  const shown = JSON.stringify(text.slice(0, 200))
  const equals = text.indexOf('=')
  const name = equals === -1 ? text : text.slice(0, equals)
  const addresses = equals === -1 ? [] : text.slice(equals + 1).split(',')
  try {
    const node = { name, addresses: addresses.map((address) => address.trim().replace(/^\[(.*)\]$/, '$1')) }
    checkNode(node)
    return node
  } catch (error) {
    if (!(error instanceof StarlingError)) throw error
    const hint = 'expected NAME or NAME=address,address'
    throw usage(error.reason as ErrorReason, `--node ${shown}: ${error.message}`, hint)
  }
}

/**
 * Generates static trust files: DIR/ca with both CAs and the PSK, and DIR/NODE with each node's credentials. An
 * existing CA is reused so that nodes can be added later. Existing node directories are not modified.
 * @throws StarlingError USAGE, TRUST_FILE_INVALID, TRUST_FILE_UNSAFE, CERTIFICATE_EXPIRED, CERTIFICATE_MISMATCH,
 * DISK_FULL
 */
export async function initTrust(options: InitTrustOptions): Promise<InitTrustResult> {
  const { dir, nodes, days = defaultTrustDays, nowMs = Date.now() } = options
  checkOptions(dir, nodes, days)
  await makeParentFolder(dir)
  const notBeforeMs = nowMs - backdateMs
  const { authority, created } = await openAuthority(dir, {
    nowMs,
    notBeforeMs,
    notAfterMs: nowMs + Math.max(authorityDays, days) * dayMs,
  })
  const notAfterMs = Math.min(nowMs + days * dayMs, authority.notAfterMs)
  const made: InitTrustResult['nodes'][number][] = []
  for (const node of nodes) {
    const target = join(dir, node.name)
    const kept = await exists(target)
    const peerId = kept ? undefined : await makeNode(dir, node, authority, { notBeforeMs, notAfterMs })
    made.push({ name: node.name, dir: target, state: kept ? 'kept' : 'created', peerId })
  }
  return {
    authorityDir: join(dir, authorityFolder),
    authority: created ? 'created' : 'reused',
    nodes: made,
    notAfterMs,
  }
}

async function makeNode(
  dir: string,
  { name, addresses }: TrustNode,
  authority: FileAuthority,
  validity: { notBeforeMs: number; notAfterMs: number },
): Promise<PeerId> {
  const identityPem = makeIdentityPem()
  const { peerId } = readIdentity(identityPem)
  const subject = { nodeName: name, addresses, peerId }
  const { serving, client } = await issueNodeCertificates(authority, subject, validity)
  await writeFolder(dir, name, {
    'server-ca.crt': { text: authority.serverCa.certPem, secret: false },
    'client-ca.crt': { text: authority.clientCa.certPem, secret: false },
    'serving.crt': { text: serving.certPem, secret: false },
    'serving.key': { text: serving.keyPem, secret: true },
    'client.crt': { text: client.certPem, secret: false },
    'client.key': { text: client.keyPem, secret: true },
    psk: { text: authority.psk, secret: true },
    'identity.key': { text: identityPem, secret: true },
  })
  return peerId
}

/** @throws StarlingError USAGE */
export function checkDays(days: number): void {
  if (!Number.isInteger(days) || days < 1 || days > maxDays)
    throw usage('out-of-range', `the number of days must be an integer from 1 to ${maxDays}, not ${days}`)
}

function checkOptions(dir: string, nodes: readonly TrustNode[], days: number): void {
  if (dir === '' || dir.includes('\0'))
    throw usage('invalid-path', 'the directory path is empty or contains a NUL character')
  if (nodes.length === 0)
    throw usage('missing', 'no node specified', 'specify at least one with --node NAME=address')
  checkDays(days)
  const names = new Set<string>()
  for (const node of nodes) {
    checkNode(node)
    if (names.has(node.name)) throw usage('duplicate', `the node ${node.name} is specified twice`)
    names.add(node.name)
  }
}

function checkNode({ name, addresses }: TrustNode): void {
  const shown = JSON.stringify(name.slice(0, 100))
  if (name.length > maxNodeNameLength || !namePattern.test(name)) {
    throw usage(
      'invalid-name',
      `the node name ${shown} must have 1 to ${maxNodeNameLength} letters, digits, ".", "_" or "-", and start and end with a letter or digit`,
    )
  }
  if (/^[\d.]+$/.test(name) && isIP(name) === 0)
    throw usage('numeric-name', `the node name ${shown} looks like an IP address but is not a valid one`)
  if (name === authorityFolder)
    throw usage('reserved-name', `the node name ${shown} is reserved for the CA directory`)
  for (const address of addresses) {
    const isAddress = isIP(address) !== 0 && !address.includes('%')
    if (!isAddress && (!hostPattern.test(address) || /^[\d.]+$/.test(address))) {
      throw usage(
        'invalid-address',
        `${JSON.stringify(address.slice(0, 100))} is neither an IP address nor a host name (without port)`,
      )
    }
  }
}

function usage(reason: ErrorReason, message: string, hint?: string): StarlingError {
  return new StarlingError('USAGE', message, { reason, hint })
}
