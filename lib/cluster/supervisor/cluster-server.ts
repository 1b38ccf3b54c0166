// The supervisor is the control plane of a cluster with servers, on TCP port 9345. Servers hold the CA keys, enroll
// nodes (enrollment.ts), replicate their state (replicator.ts) and rotate keys (rotation-controller.ts). This file
// assembles the server role. cluster-agent.ts is the client side, which runs on every node that joins.

import { join } from 'node:path'
import type { NodeConfig } from '../../base/core/config.ts'
import type { KeyPair } from '../../base/core/credentials.ts'
import { describeError, StarlingError } from '../../base/core/errors.ts'
import type { AdminActions } from '../../base/core/ops-view.ts'
import { formatEndpoint } from '../../base/core/peer.ts'
import type { Clock, Logger, Metrics, Rng, Service } from '../../base/core/ports.ts'
import { ServiceStack } from '../../base/system/service-stack.ts'
import { advertisedEndpoints } from '../network/addresses.ts'
import { withServer, withSettings } from '../trust/cluster-changes.ts'
import { embeddedRegistryOf } from '../trust/cluster-state.ts'
import { exists, makeParentFolder, writeFolder } from '../trust/folder.ts'
import { type Identity, readIdentity } from '../trust/identity.ts'
import { ownPassword } from './cluster-cache.ts'
import { openClusterStore, serverFolder } from './cluster-store.ts'
import { Enrollment } from './enrollment.ts'
import { makeFirstServerFolder } from './first-state.ts'
import { createReplicator } from './replicator.ts'
import { createRotationAdmin } from './rotation-admin.ts'
import { createRotationController, type PresenceOf } from './rotation-controller.ts'
import { createSupervisorServer } from './server.ts'
import { createServerCertificates } from './server-certificates.ts'
import type { ServerConnection } from './server-connection.ts'
import { fetchServerFolder, retryWhileUnavailable } from './server-join.ts'
import { createSupervisorService } from './supervisor-service.ts'
import { createTokenAdmin } from './token-admin.ts'
import { ownIdentity } from './trust-folder.ts'

export interface ClusterServerOptions {
  readonly config: NodeConfig
  readonly clock: Clock
  readonly rng: Rng
  readonly log: Logger
  readonly metrics: Metrics
  readonly metricsText: () => Promise<string>
  /** Returns the cluster members known to this server's own node. */
  readonly presence?: PresenceOf
  /** Aborts the first join. */
  readonly signal: AbortSignal
}

/** The server role of a node. */
export interface ClusterServer extends Service {
  /** In-process connection for this server's own node, which needs no token. */
  readonly connection: ServerConnection
  readonly admin: AdminActions<`${'token' | 'node' | 'rotate' | 'rotation'}-${string}`>
  /** Returns the server CA that currently issues certificates. */
  serverCa(): KeyPair
  /** Applies the settings that can be reloaded at runtime. Never throws. */
  configure(config: NodeConfig): Promise<void>
  problems(): readonly string[]
  /** Whether another server reports this server as revoked. */
  isRevokedByServer(): boolean
}

/**
 * Ensures that the cluster state is on disk. If it is missing, fetches it from another server or creates a new cluster.
 */
async function ensureState(
  options: ClusterServerOptions,
  identity: Identity,
  urls: readonly string[],
): Promise<'kept' | 'joined' | 'new'> {
  const { config, clock } = options
  if (await exists(join(config.dataDir, serverFolder))) return 'kept'
  if (config.join === undefined) {
    const files = await makeFirstServerFolder(config.node.name, clock.wallMs())
    await writeFolder(config.dataDir, serverFolder, files)
    return 'new'
  }
  const password = await ownPassword(config.dataDir)
  const fetch = () => fetchServerFolder(config, { password, urls, identity }, options)
  await writeFolder(config.dataDir, serverFolder, await retryWhileUnavailable(fetch, options))
  return 'joined'
}

/**
 * Opens the state and builds the endpoint; nothing listens before `start`.
 * @throws StarlingError TOKEN_INVALID, JOIN_REFUSED, SERVER_UNTRUSTED, TRUST_FILE_INVALID, TRUST_FILE_UNSAFE, DISK_FULL
 */
export async function openClusterServer(options: ClusterServerOptions): Promise<ClusterServer> {
  const { clock, rng, log, metrics, presence = () => [] } = options
  let { config } = options
  const own = config.supervisor
  const { name } = config.node
  const reached = advertisedEndpoints(own.listen, own.advertise)
  const urls = reached.map((endpoint) => `https://${formatEndpoint(endpoint)}`)
  await makeParentFolder(config.dataDir)
  const identity = readIdentity(await ownIdentity(config.dataDir, name))
  const origin = await ensureState(options, identity, urls)
  const store = await openClusterStore(config.dataDir, name)
  if (origin !== 'kept') {
    const folder = join(config.dataDir, serverFolder)
    log.info({ audit: 'server', origin, folder }, 'audit: stored the cluster keys on this server')
  }
  const lifetimeMs = () => config.supervisor.certificateLifetimeMs
  const certificates = await createServerCertificates({
    store,
    hosts: [...new Set([...reached.map(({ host }) => host), ...own.names])],
    lifetimeMs,
    clock,
    log,
  })
  const isPresent = (peerId: string) =>
    presence().some((member) => member.isPresent && member.peerId === peerId)
  const enrollment = new Enrollment({
    store,
    lifetimeMs,
    clock,
    log,
    metrics,
    isGone: ({ peerId }) => {
      const { keepNamesMs } = config.supervisor
      return service.silentMs(peerId) >= keepNamesMs && !isPresent(peerId)
    },
  })
  const service = createSupervisorService({
    store,
    enrollment,
    clock,
    rng,
    metrics,
    metricsText: () => (config.supervisor.metrics ? options.metricsText() : undefined),
  })
  const server = createSupervisorServer({
    api: service,
    identity,
    listen: own.listen,
    tls: certificates,
    clock,
    log: log.child({ part: 'supervisor' }),
    metrics,
  })
  const replicator = createReplicator({ store, certificates, service, identity, rng, log, metrics })
  const rotations = createRotationController({
    store,
    acknowledged: service.acknowledged,
    presence,
    clock,
    log: log.child({ part: 'rotation' }),
    metrics,
  })
  const running = new ServiceStack(log)
  const self = { name, server: true, address: '', notBeforeMs: Number.POSITIVE_INFINITY }

  async function configure(next: NodeConfig): Promise<void> {
    config = { ...next, supervisor: { ...next.supervisor, listen: own.listen } }
    await store.update((state) => withSettings(state, next.supervisor.embeddedRegistry, name))
  }

  return {
    connection: {
      join: async (request) => {
        const issued = await enrollment.joinSelf(request)
        return { ...issued, ...(await changeFor()) }
      },
      renew: (request) => service.renew(request, self),
      watch: (query, signal) => service.watch(query, self, signal),
      follows: () => name,
      close: () => undefined,
    },
    admin: {
      ...createTokenAdmin({ store, acknowledged: service.acknowledged, clock, log }),
      ...createRotationAdmin({ store, rotations, lifetimeMs, clock, log }),
    },
    serverCa: () => store.current().authority.serverCa,
    async configure(next) {
      await configure(next).catch((error) => {
        log.error({ reason: describeError(error) }, "failed to apply this server's settings")
      })
    },
    isRevokedByServer: replicator.isRevokedByServer,
    problems() {
      const configured = config.supervisor.embeddedRegistry
      const effective = embeddedRegistryOf(store.current())
      if (configured === effective) return replicator.problems()
      const words = (on: boolean) => (on ? 'on' : 'off')
      return [
        ...replicator.problems(),
        `embedded-registry is ${words(configured)} on this server but ${words(effective)} in the cluster; use the same value on all servers`,
      ]
    },
    async start() {
      const facts = { urls, peerId: identity.peerId, names: own.names }
      await store.update((state) => withServer(state, name, facts, name))
      await running.start(certificates, server)
      await configure(config)
      await running.start(replicator, rotations)
    },
    stop: () => running.stop(),
  }

  async function changeFor() {
    const change = await service.watch({}, self, options.signal)
    if (change.view === undefined)
      throw new StarlingError('INTERNAL', 'the first watch response has no cluster view')
    return change
  }
}
