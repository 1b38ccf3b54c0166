import { X509Certificate } from 'node:crypto'
import { readHosts } from '../../adapters/hosts-toml/hosts-folder.ts'
import { issuedTrustFolder } from '../../base/config/trust-files.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import type { CredentialSet } from '../../base/core/credentials.ts'
import { describeError } from '../../base/core/errors.ts'
import type { Clock, Logger, Rng } from '../../base/core/ports.ts'
import { Poll } from '../../base/system/poll.ts'
import { issueNodeCertificates, readAuthority } from '../trust/authority.ts'
import { readIdentity } from '../trust/identity.ts'
import { formatKeyring, parseKeyring } from '../trust/keyring.ts'
import { backdateMs } from '../trust/revocation-list.ts'
import { IssuedFolder } from './issued-folder.ts'
import { ownAddresses } from './key-request.ts'
import { mustRenewNow, renewalDueMs } from './renewal.ts'
import { removeKeys, type TrustFolder, withStoredRevocations } from './trust-folder.ts'

const lifeMs = 90 * 86_400_000
/** Interval for rereading the CA, because the kubelet updates a mounted Secret at runtime. */
const pollIntervalMs = 5_000

export interface OwnCertificatesOptions {
  readonly config: NodeConfig
  readonly clock: Clock
  readonly rng: Rng
  readonly log: Logger
  /** Called after the trust directory has changed. */
  readonly changed: () => void
}

/** Certificates that a node issues to itself from a locally readable CA. */
export interface OwnCertificates {
  /** Returns the errors that currently prevent renewal. */
  problems(): readonly string[]
  /** The credentials, while they cannot be written to the trust directory. */
  unsaved?(): CredentialSet | undefined
  stop(): Promise<void>
}

/**
 * Creates this node's trust directory from `trust.authority` and keeps it current. Certificates are renewed after two
 * thirds of their lifetime and when the CA or an address changes. The identity key is preserved.
 * @throws StarlingError TRUST_FILE_INVALID, TRUST_FILE_UNSAFE, CERTIFICATE_EXPIRED, CERTIFICATE_MISMATCH
 */
export async function keepOwnCertificates(
  authorityDir: string,
  options: OwnCertificatesOptions,
): Promise<OwnCertificates> {
  const jitter = options.rng.next()
  const folder = new IssuedFolder(options)
  const keep = () => renewOwnCertificates(authorityDir, options, jitter, folder)
  await keep()
  return keepRenewing('trust.authority', keep, folder, options)
}

/**
 * Calls `renew` periodically. A failure is reported, and the current certificates stay in use.
 * @param source the configuration key that the files come from
 * @param renew updates `folder`, and returns whether the node must reload its credentials
 */
export function keepRenewing(
  source: string,
  renew: () => Promise<boolean>,
  folder: IssuedFolder,
  options: Pick<OwnCertificatesOptions, 'config' | 'log' | 'changed'>,
): OwnCertificates {
  const { log, changed } = options
  let problem: string | undefined
  const poll = new Poll(pollIntervalMs, async () => {
    try {
      if (await renew()) {
        log.info({ source }, "updated this node's certificates")
        changed()
      }
      problem = undefined
    } catch (error) {
      const message = `${source} cannot be used; keeping the current certificates: ${describeError(error)}`
      if (message !== problem) log.error({ source }, message)
      problem = message
    }
  })
  poll.start()
  return {
    problems: () => [problem, folder.problem()].filter((line) => line !== undefined),
    unsaved: () => folder.unsaved(),
    async stop() {
      await poll.stop()
      await removeUnusedKeys(options.config)
    },
  }
}

/**
 * Removes the keys at shutdown, because a pod cannot distinguish an upgrade from an uninstall. The next pod regenerates
 * them. Keys still referenced by a hosts.toml are kept, because containerd would fail every pull without them.
 */
export async function removeUnusedKeys({
  removeHostsAtStop,
  manageHosts,
  certsDir,
  dataDir,
  trust,
}: NodeConfig): Promise<void> {
  if (!removeHostsAtStop || !manageHosts) return
  const files = await readHosts(certsDir)
  const areNamed = files.some(
    ({ hosts }) => typeof hosts === 'object' && hosts.text.includes(trust.clientKey),
  )
  if (!areNamed) await removeKeys(dataDir, issuedTrustFolder)
}

/**
 * Issues certificates if they are missing, damaged, due for renewal or from an old CA. Throws the same errors as
 * `keepOwnCertificates`.
 * @returns whether the node must reload its credentials
 */
export async function renewOwnCertificates(
  authorityDir: string,
  { config, clock }: Pick<OwnCertificatesOptions, 'config' | 'clock'>,
  jitter: number,
  folder = new IssuedFolder({ config, clock }),
): Promise<boolean> {
  const nowMs = clock.wallMs()
  const { dataDir, node } = config
  const authority = await readAuthority(authorityDir, nowMs)
  const { serverCa, clientCa } = authority
  const before = await folder.current()
  const { addresses } = ownAddresses(config)
  const isGood =
    before !== undefined &&
    isFrom(serverCa.certPem, before.servingCert) &&
    isFrom(clientCa.certPem, before.clientCert) &&
    !mustRenewNow(before.servingCert, addresses) &&
    isCurrent([before.servingCert, before.clientCert], nowMs, jitter)
  const identity = await folder.identity()
  const subject = { nodeName: node.name, addresses, peerId: readIdentity(identity).peerId }
  const validity = {
    notBeforeMs: nowMs - backdateMs,
    notAfterMs: Math.min(nowMs + lifeMs, authority.notAfterMs),
  }
  const next: TrustFolder = {
    ...(isGood ? before : await issueFiles(authority, subject, validity)),
    identity,
    serverCa: serverCa.certPem,
    clientCa: clientCa.certPem,
    psk: formatKeyring(parseKeyring(authority.psk, authorityDir)),
    revocations: await withStoredRevocations([], serverCa.certPem, dataDir, issuedTrustFolder),
  }
  return folder.set(next)
}

async function issueFiles(...terms: Parameters<typeof issueNodeCertificates>) {
  const { serving, client } = await issueNodeCertificates(...terms)
  return {
    servingCert: serving.certPem,
    servingKey: serving.keyPem,
    clientCert: client.certPem,
    clientKey: client.keyPem,
  }
}

/**
 * Whether the certificates are already valid and not yet due for renewal. They can be dated in the future if the clock
 * was ahead when they were issued.
 */
function isCurrent(certPems: readonly string[], nowMs: number, jitter: number): boolean {
  const { dueMs, lifeMs, endMs } = renewalDueMs(certPems, jitter)
  return endMs - lifeMs <= nowMs && nowMs < dueMs
}

/** Whether a certificate is signed by the active CA, which is the first one in the bundle. */
function isFrom(caPem: string, certPem: string): boolean {
  const [certificate, issuer] = [new X509Certificate(certPem), new X509Certificate(caPem)]
  return certificate.checkIssued(issuer) && certificate.verify(issuer.publicKey)
}
