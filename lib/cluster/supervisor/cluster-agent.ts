import { isDeepStrictEqual } from 'node:util'
import { retryDelayMs } from '../../base/core/backoff.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import type { CredentialSet } from '../../base/core/credentials.ts'
import { describeError, StarlingError } from '../../base/core/errors.ts'
import type { ClusterStatusView } from '../../base/core/ops-view.ts'
import { type Endpoint, parseHostPort } from '../../base/core/peer.ts'
import type { Clock, Logger, Metrics, Rng, Service, Subscribable } from '../../base/core/ports.ts'
import { createValue, type Value } from '../../base/core/value.ts'
import { TaskQueue } from '../../base/system/task-queue.ts'
import { isSameCredentials } from '../trust/files.ts'
import { isRevocation } from '../trust/join-refusal.ts'
import { comparableHost, hostsOf } from './address-checks.ts'
import type { WatchChange } from './api.ts'
import { ownPassword, readClusterCache, writeClusterCache } from './cluster-cache.ts'
import { ownAddresses, proveKeys } from './key-request.ts'
import { isLockedOut, isSignedByActiveCas, mustRenewNow, renewalDueMs } from './renewal.ts'
import { createRemoteConnection, type ServerConnection } from './server-connection.ts'
import { retryWhileUnavailable } from './server-join.ts'
import {
  belongsToAnotherNode,
  checkTrustFolder,
  makeNodeKeys,
  ownIdentity,
  readTrustFolder,
  type TrustFolder,
  withStoredRevocations,
  writeTrustFolder,
} from './trust-folder.ts'
import { pause, waitForChange } from './waiting.ts'

/**
 * Backoff for failed watches. With jitter, nodes reconnect within 15 seconds of a server's recovery, without all
 * arriving together.
 */
const watchBackoff = { firstMs: 500, maxMs: 10_000, growth: 1.5 }
const maxRetryMs = 3_600_000
/** Interval for checking that the certificate still covers the local addresses. */
const addressesIntervalMs = 10_000
/** Prevents a tight renewal loop: a CA close to expiry issues certificates that are immediately due for renewal. */
const minRenewalGapMs = 5_000
const signerJitterMs = 1_000
/** Minimum time between attempts to join again. */
const rejoinGapMs = 60_000

/** The trust files that are specific to this node. */
type OwnFiles = Pick<TrustFolder, 'identity' | 'servingKey' | 'servingCert' | 'clientKey' | 'clientCert'>

export interface ClusterAgentOptions {
  readonly config: NodeConfig
  /** Connection to a server in this process. By default the agent connects over the network. */
  readonly connection?: ServerConnection | undefined
  readonly clock: Clock
  readonly rng: Rng
  readonly log: Logger
  readonly metrics: Metrics
  /** Aborts the initial join. */
  readonly signal: AbortSignal
}

/** Client side of the supervisor. It renews the node's certificates and applies settings from the servers. */
export interface ClusterAgent extends Service {
  readonly credentials: Value<CredentialSet>
  /** Whether mirroring is enabled cluster-wide. */
  readonly sharingAllowed: Subscribable<boolean>
  /** Known members, used as bootstrap peers. */
  peers(): readonly Endpoint[]
  view(): ClusterStatusView
  problems(): readonly string[]
  /** Whether a server reported this node as revoked and no watch has succeeded since. */
  isRevokedByServer(): boolean
  /**
   * Renews the certificates immediately.
   * @throws StarlingError
   */
  renew(): Promise<void>
}

/**
 * Creates the agent and joins the cluster. A node that already has valid certificates starts without a server.
 * @throws StarlingError TOKEN_INVALID, SERVER_UNTRUSTED, JOIN_REFUSED, TRUST_FILE_INVALID, DISK_FULL
 */
export async function openClusterAgent(options: ClusterAgentOptions): Promise<ClusterAgent> {
  const { config, clock, rng, log, metrics } = options
  const { dataDir } = config
  const { name } = config.node
  const password = await ownPassword(dataDir)
  const stopping = new AbortController()
  const updates = new TaskQueue()
  let cache = await readClusterCache(dataDir)
  const found = await readTrustFolder(dataDir)
  let folder = found && belongsToAnotherNode(found, name) ? undefined : found
  if (folder !== found) {
    log.warn(
      { dataDir, node: name },
      'the keys in the data directory belong to another node; generating new keys',
    )
  }
  const credentials = createValue(folder && usable(folder))
  const sharingAllowed = createValue(cache.embeddedRegistry)
  /** The last revision that this node has fully applied. */
  let applied: string | undefined
  let problem: string | undefined
  let isRevokedByServer = false
  let rejoinedMs = Number.NEGATIVE_INFINITY
  const loops: Promise<void>[] = []
  const connection =
    options.connection ??
    createRemoteConnection({
      join: joinOf(config),
      urls: () => cache.servers.flatMap(({ urls }) => urls),
      credentials: credentials.current,
      rng,
      log,
    })

  if (credentials.current() === undefined) {
    await retryWhileUnavailable(() => obtainCertificates('token', options.signal), options)
  }
  const joined = credentials as Value<CredentialSet>
  let revocations = JSON.stringify(joined.current().revocations)
  joined.subscribe((next) => {
    if (JSON.stringify(next.revocations) === revocations) return
    revocations = JSON.stringify(next.revocations)
    // Reconnect, because the current server may be among the newly revoked nodes.
    connection.close()
  })

  function usable(texts: TrustFolder): CredentialSet | undefined {
    try {
      return checkTrustFolder(texts, config, clock.wallMs())
    } catch (error) {
      const reason = describeError(error)
      log.warn({ reason }, "this node's certificates are unusable; rejoining the cluster")
      return undefined
    }
  }

  /** Requests new certificates for this node's keys, authenticating with its current certificate or its join token. */
  async function obtainCertificates(by: 'certificate' | 'token', signal: AbortSignal): Promise<void> {
    const keys = folder ?? makeNodeKeys(await ownIdentity(dataDir, name))
    const request = { ...(await proveKeys(keys, name)), ...ownAddresses(config) }
    const answer =
      by === 'token'
        ? await connection.join({ name, password, ...request }, signal)
        : await connection.renew(request, signal)
    const { servingCertificate: servingCert, clientCertificate: clientCert } = answer
    await updates.run(() => applyUpdate(answer, { ...keys, servingCert, clientCert }))
    const done = by === 'token' ? 'this node has joined the cluster' : "renewed this node's certificates"
    log.info({ node: name, server: connection.follows() }, done)
  }

  /**
   * Validates, persists and applies an update from a server. The trust files are written first; after a crash, the next
   * update restores the rest.
   */
  async function applyUpdate(change: WatchChange, own = folder as OwnFiles): Promise<void> {
    const { revision, view } = change
    const next: TrustFolder = {
      ...own,
      serverCa: view.serverCaPem,
      clientCa: view.clientCaPem,
      psk: view.keyring.map((key) => `${key}\n`).join(''),
      revocations: await withStoredRevocations(view.revocations, view.serverCaPem, dataDir),
    }
    let set: CredentialSet
    try {
      set = checkTrustFolder(next, config, clock.wallMs())
    } catch (cause) {
      const code = cause instanceof StarlingError ? cause.code : 'TRUST_FILE_INVALID'
      throw new StarlingError(code, `the server sent unusable credentials: ${describeError(cause)}`, {
        cause,
      })
    }
    if (!isDeepStrictEqual(next, folder)) await writeTrustFolder(dataDir, next)
    folder = next
    await updateCache(change)
    const before = credentials.current()
    if (before === undefined || !isSameCredentials(set, before)) credentials.set(set)
    if (view.embeddedRegistry !== sharingAllowed.current()) {
      log.info({ embeddedRegistry: view.embeddedRegistry }, 'the cluster-wide mirroring setting changed')
      sharingAllowed.set(view.embeddedRegistry)
    }
    // Acknowledge only with certificates from the current CA, because acknowledgements advance a rotation.
    if (isSignedByActiveCas(set, view)) applied = revision
    metrics.count('starling_cluster_changes_total')
  }

  async function updateCache({ revision, view, revoked, peers }: WatchChange): Promise<void> {
    const { embeddedRegistry, servers, revocations, rotation } = view
    const next = { revision, embeddedRegistry, servers, revocations, revoked, rotation, peers }
    if (JSON.stringify(next) === JSON.stringify(cache)) return
    cache = next
    await writeClusterCache(dataDir, cache)
  }

  async function renew(): Promise<void> {
    const count = (outcome: string) => metrics.count('starling_certificate_renewals_total', { outcome })
    try {
      await obtainCertificates('certificate', stopping.signal)
      count('renewed')
    } catch (error) {
      count('failed')
      throw error
    }
  }

  async function watchOnce(): Promise<void> {
    // After a failure, omit `seen` so that the server responds immediately and recovery is detected.
    const seen = applied === undefined || problem !== undefined ? {} : { seen: cache.revision }
    const query = { ...seen, ...(applied !== undefined && { applied }) }
    const answer = await connection.watch(query, stopping.signal)
    metrics.count('starling_cluster_watches_total', { outcome: 'answered' })
    if (answer.view === undefined) {
      if (answer.peers.length > 0) cache = { ...cache, peers: answer.peers }
      return
    }
    await updates.run(() => applyUpdate(answer))
    if (isSignedByActiveCas(joined.current(), answer.view)) return
    // Add jitter, because all nodes learn of a new CA at the same time.
    await pause(rng.next() * signerJitterMs, stopping.signal)
    await renew()
  }

  async function watchLoop(): Promise<void> {
    let failures = 0
    while (!stopping.signal.aborted) {
      try {
        await watchOnce()
        if (failures > 0) log.info({ server: connection.follows() }, 'reconnected to a server')
        failures = 0
        problem = undefined
        isRevokedByServer = false
      } catch (error) {
        if (stopping.signal.aborted) return
        const reason = describeError(error)
        metrics.count('starling_cluster_watches_total', { outcome: 'failed' })
        problem = `cannot get updates from any server: ${reason}`
        isRevokedByServer ||= isRevocation(error)
        if (failures++ === 0) log.warn({ reason }, 'no server is available; continuing with cached settings')
        connection.close()
        if (isLockedOut(error)) await joinAgain(reason)
        await pause(retryDelayMs(failures, watchBackoff, rng), stopping.signal)
      }
    }
  }

  /** Rejoins with the token when servers reject this node's certificates, for example after a missed CA rotation. */
  async function joinAgain(reason: string): Promise<void> {
    if (clock.monotonicMs() - rejoinedMs < rejoinGapMs) return
    rejoinedMs = clock.monotonicMs()
    log.warn({ reason }, "the servers rejected this node's certificates; rejoining with the token")
    await obtainCertificates('token', stopping.signal).catch((error) => {
      log.warn({ reason: describeError(error) }, 'failed to rejoin the cluster')
    })
  }

  /**
   * Returns the local addresses that servers will certify. Addresses shared with a server, such as a common bridge
   * address, are excluded.
   */
  function certifiableAddresses(): readonly string[] {
    const others = cache.servers.filter((server) => server.name !== name)
    const foreign = new Set(others.flatMap(({ urls }) => hostsOf(urls)))
    return ownAddresses(config).addresses.filter((address) => !foreign.has(comparableHost(address)))
  }

  async function renewalLoop(): Promise<void> {
    let failures = 0
    let isForced = false
    let known = ''
    let drawn = { certPem: '', jitter: 0 }
    while (!stopping.signal.aborted) {
      const { serving, client } = joined.current()
      const addresses = certifiableAddresses()
      if (addresses.join() !== known) isForced ||= mustRenewNow(serving.certPem, addresses)
      known = addresses.join()
      if (drawn.certPem !== serving.certPem) drawn = { certPem: serving.certPem, jitter: rng.next() }
      const { dueMs, lifeMs, endMs } = renewalDueMs([serving.certPem, client.certPem], drawn.jitter)
      const leftMs = isForced ? 0 : dueMs - clock.wallMs()
      if (leftMs > 0) {
        const sleepMs = Math.min(leftMs, addressesIntervalMs)
        await waitForChange((wake) => joined.subscribe(wake), sleepMs, stopping.signal)
        continue
      }
      isForced = false
      try {
        // An expired certificate cannot authenticate a renewal, so use the token.
        if (clock.wallMs() >= endMs) await obtainCertificates('token', stopping.signal)
        else await renew()
        failures = 0
        await pause(minRenewalGapMs, stopping.signal)
      } catch (error) {
        if (stopping.signal.aborted) return
        failures += 1
        const retryMs = Math.min(maxRetryMs, Math.max(1_000, lifeMs / 60)) * (0.5 + rng.next())
        const line = { reason: describeError(error), failures, retryInMs: Math.round(retryMs) }
        log.warn(line, "failed to renew this node's certificates")
        await pause(retryMs, stopping.signal)
        isForced = true
      }
    }
  }

  return {
    credentials: joined,
    sharingAllowed,
    peers: () => cache.peers.flatMap((text) => parseHostPort(text) ?? []),
    view: () => ({
      servers: cache.servers.flatMap(({ name, urls }) => (urls.length === 0 ? [] : [name])),
      follows: connection.follows() ?? null,
      embeddedRegistry: cache.embeddedRegistry,
      revision: cache.revision,
      rotation: cache.rotation ?? null,
      revoked: cache.revoked,
    }),
    problems: () => (problem === undefined ? [] : [problem]),
    isRevokedByServer: () => isRevokedByServer,
    renew,
    async start() {
      loops.push(watchLoop(), renewalLoop())
    },
    async stop() {
      stopping.abort()
      connection.close()
      await Promise.all(loops)
      await updates.settled()
    },
  }
}

function joinOf({ join }: NodeConfig): NonNullable<NodeConfig['join']> {
  if (join === undefined) throw new StarlingError('INTERNAL', 'no server is configured to join')
  return join
}
