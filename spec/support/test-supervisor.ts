import { randomBytes } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { parseConfig } from '../../lib/base/config/config-file.ts'
import type { Clock, Metrics } from '../../lib/base/core/ports.ts'
import { createSystemRng, systemClock } from '../../lib/base/system/clock.ts'
import type { JoinAnswer, JoinRequest } from '../../lib/cluster/supervisor/api.ts'
import { createSupervisorClient, type SupervisorClient } from '../../lib/cluster/supervisor/client.ts'
import { ownPassword } from '../../lib/cluster/supervisor/cluster-cache.ts'
import { type ClusterServer, openClusterServer } from '../../lib/cluster/supervisor/cluster-server.ts'
import { proveKeys } from '../../lib/cluster/supervisor/key-request.ts'
import { writePrivateFile } from '../../lib/cluster/supervisor/private-file.ts'
import { makeNodeKeys, type NodeKeys, ownIdentity } from '../../lib/cluster/supervisor/trust-folder.ts'
import type { ClusterState } from '../../lib/cluster/trust/cluster-state.ts'
import { makeParentFolder } from '../../lib/cluster/trust/folder.ts'
import { type Identity, readIdentity } from '../../lib/cluster/trust/identity.ts'
import { parseJoinToken, tokenSecret } from '../../lib/cluster/trust/join-token.ts'
import { loopbackNetwork } from './cluster/network.ts'
import { recordingLog } from './fake-cluster.ts'
import { tempFolder } from './temp-folder.ts'

/** Metrics that record counters by name and labels. */
export function countingMetrics(): Metrics & { total(name: string, label?: string): number } {
  const counts = new Map<string, number>()
  return {
    count(name, labels = {}, amount = 1) {
      const key = `${name} ${JSON.stringify(labels)}`
      counts.set(key, (counts.get(key) ?? 0) + amount)
    },
    observe() {},
    set() {},
    total: (name, label = '') =>
      [...counts]
        .filter(([key]) => key.startsWith(`${name} `) && key.includes(label))
        .reduce((sum, [, value]) => sum + value, 0),
  }
}

/** The system clock with an adjustable offset. */
export function movableClock(): Clock & { move(ms: number): void } {
  let offsetMs = 0
  return {
    monotonicMs: () => systemClock.monotonicMs() + offsetMs,
    wallMs: () => systemClock.wallMs() + offsetMs,
    move(ms) {
      offsetMs += ms
    },
  }
}

export interface TestServer extends AsyncDisposable {
  readonly part: ClusterServer
  readonly identity: Identity
  readonly password: string
  readonly url: string
  readonly address: string
  readonly dataDir: string
  readonly clock: ReturnType<typeof movableClock>
  readonly log: ReturnType<typeof recordingLog>
  readonly metrics: ReturnType<typeof countingMetrics>
  /** The initial node token, as stored in its file. */
  readonly nodeToken: string
  readonly serverToken: string
  /** The state as stored on disk. */
  state(): Promise<ClusterState>
  /** PEM of the server CA. */
  caPem(): Promise<string>
  /** A client that trusts this server but has no certificate. */
  stranger(): Promise<SupervisorClient>
}

export interface TestServerOptions {
  readonly name?: string
  /** `supervisor.names` */
  readonly names?: readonly string[]
  /** More lines of config.yaml. */
  readonly config?: string
  readonly dataDir?: string
  /** Default: a new one. */
  readonly identityPem?: string
}

/** Starts a server in this process, on its own loopback address. */
export async function startTestServer(options: TestServerOptions = {}): Promise<TestServer> {
  const { name = 'server-1', names = [], config: more = '' } = options
  await using undo = new AsyncDisposableStack()
  const dataDir = options.dataDir ?? join(undo.use(await tempFolder('sv')).path, 'data')
  const address = loopbackNetwork().addressOf(0)
  const text = `node: {name: ${name}}\ndataDir: ${dataDir}\nsupervisor: {listen: '${address}:9345', names: [${names}]}\n${more}`
  const config = parseConfig(text, '/x/config.yaml', { hostname: name, role: 'server' })
  const clock = movableClock()
  const log = recordingLog()
  const metrics = countingMetrics()
  await makeParentFolder(dataDir)
  const { identityPem } = options
  if (identityPem !== undefined) await writePrivateFile(join(dataDir, 'identity.new'), identityPem)
  const identity = readIdentity(await ownIdentity(dataDir, name))
  const password = await ownPassword(dataDir)
  const part = await openClusterServer({
    config,
    clock,
    rng: createSystemRng(),
    log,
    metrics,
    metricsText: async () => 'starling_members 1\n',
    signal: new AbortController().signal,
  })
  await part.start()
  undo.defer(() => part.stop())
  const read = (file: string) => readFile(join(dataDir, 'server', file), 'utf8')
  const state = async () => JSON.parse(await read('state.json')) as ClusterState
  const caPem = async () => (await state()).authority.serverCaPem
  const url = `https://${address}:9345`
  const cleanup = undo.move()
  return {
    part,
    identity,
    password,
    url,
    address,
    dataDir,
    clock,
    log,
    metrics,
    nodeToken: (await read('node-token').catch(() => '')).trim(),
    serverToken: (await read('server-token').catch(() => '')).trim(),
    state,
    caPem,
    stranger: async () => createSupervisorClient({ url, anchors: [await caPem()] }),
    [Symbol.asyncDispose]: () => cleanup.disposeAsync(),
  }
}

/** A complete join request for a new node. `change` overrides its fields. */
export async function joinRequest(
  token: string,
  change: Partial<JoinRequest> & { keys?: NodeKeys } = {},
): Promise<JoinRequest> {
  const { keys = makeNodeKeys(), name = 'node-1', ...rest } = change
  return {
    name,
    token: tokenSecret(parseJoinToken(token)),
    password: randomBytes(32).toString('hex'),
    addresses: [],
    p2p: [],
    ...(await proveKeys(keys, name)),
    ...rest,
  }
}

/** Joins a node, and returns a client that presents its certificate. */
export async function joinTestNode(
  server: TestServer,
  name: string,
): Promise<{ answer: JoinAnswer; keys: NodeKeys; request: JoinRequest; client: SupervisorClient }> {
  const keys = makeNodeKeys()
  const request = await joinRequest(server.nodeToken, { name, keys })
  const stranger = await server.stranger()
  const answer = await stranger.call<JoinAnswer>('POST', '/v1/join', { body: request })
  stranger.close()
  const client = createSupervisorClient({
    url: server.url,
    anchors: [answer.view.serverCaPem],
    client: { certPem: answer.clientCertificate, keyPem: keys.clientKey },
  })
  return { answer, keys, request, client }
}
