import type { OpsClient } from '../../adapters/ops-client/client.ts'
import { advice } from '../../base/core/advice.ts'
import { forEachBounded } from '../../base/core/bounded.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import type { CredentialSet } from '../../base/core/credentials.ts'
import { StarlingError } from '../../base/core/errors.ts'
import type { PeerView, StatusView } from '../../base/core/ops-view.ts'
import { type Endpoint, formatEndpoint, parseHostPort } from '../../base/core/peer.ts'
import { bindError } from '../../base/system/socket-probes.ts'
import type { PeerFacts, PortFacts, UdpFacts } from './check-results.ts'
import { connectProblem, probeRegistry, type RegistryProbeResult, type RegistryTarget } from './probes.ts'

/** The ops API calls that the check uses. */
export type NodeQuestions = Pick<OpsClient, 'status' | 'listPeers' | 'listImages' | 'metrics'>

/** The running node's responses. */
export interface NodeAnswers {
  readonly status: StatusView
  /** Limited to about `maxPeers` for each state. */
  readonly peers: readonly PeerView[]
  readonly metrics: string
}

const maxPeers = 64
const concurrency = 8
/** The states of members that are expected to respond. */
const presentStates = ['alive', 'suspect', 'stalled'] as const

/** Queries the running node, or returns the reason why it cannot be reached. */
export async function askNode(ops: NodeQuestions): Promise<NodeAnswers | string> {
  try {
    const pages = await Promise.all(
      presentStates.map((state) => ops.listPeers({ state, limit: maxPeers + 1 })),
    )
    const peers = pages.flatMap(({ items }) => items)
    return { status: await ops.status(), peers, metrics: await ops.metrics() }
  } catch (error) {
    if (error instanceof StarlingError && error.code === 'OPS_UNAVAILABLE') return error.format()
    throw error
  }
}

/** Tries to bind each configured port that the running node does not already use. */
export async function portFacts(config: NodeConfig, node: NodeAnswers | undefined): Promise<PortFacts[]> {
  const facts: PortFacts[] = []
  const look = async (endpoint: Endpoint, transport: PortFacts['transport'], own: boolean) => {
    const error = own || endpoint.port === 0 ? undefined : await bindError(endpoint, transport)
    facts.push({ endpoint, transport, own, bindError: error, nodeRuns: node?.status.sharing.active ?? false })
  }
  const listens = (list: readonly string[], endpoint: Endpoint) => list.includes(formatEndpoint(endpoint))
  const { registryListen = [], p2pListen = [], udp = false } = node?.status ?? {}
  for (const endpoint of config.registry.listen)
    await look(endpoint, 'TCP', listens(registryListen, endpoint))
  for (const endpoint of config.p2p.listen) {
    const own = listens(p2pListen, endpoint)
    await look(endpoint, 'TCP', own)
    if (config.p2p.udp) await look(endpoint, 'UDP', own && udp)
  }
  return facts
}

/** Probes both TCP ports of each peer. One reachable address per peer is enough. */
export async function peerFacts(
  peers: readonly PeerView[],
  credentials: CredentialSet | undefined,
  isOwn: (endpoint: Endpoint) => boolean,
): Promise<PeerFacts[]> {
  const others = peers.filter(({ self }) => !self).slice(0, maxPeers)
  const facts: PeerFacts[] = []
  await forEachBounded(others, concurrency, async ({ name, state, connected, addresses, registryPort }) => {
    const parsed = addresses.flatMap((address) => parseHostPort(address) ?? [])
    const places = parsed.filter((place) => !isOwn(place))
    if (places.length === 0) {
      const p2pProblem = `it advertises only addresses of this machine; set ${advice.key('p2p.advertise')} there`
      facts.push({ name, state, p2pProblem, registryProblem: undefined, skewMs: undefined })
      return
    }
    const p2pProblem = connected ? undefined : await p2pProblemOf(places)
    const targets = places.map(({ host }) => ({ host, port: registryPort, name }))
    const registry =
      registryPort === 0 || credentials === undefined ? undefined : await askRegistry(targets, credentials)
    facts.push({ name, state, p2pProblem, registryProblem: registry?.problem, skewMs: registry?.skewMs })
  })
  return facts.sort((a, b) => (a.name < b.name ? -1 : 1))
}

/** Returns undefined if any endpoint accepts a connection. */
async function p2pProblemOf(places: readonly Endpoint[]): Promise<string | undefined> {
  const problems: string[] = []
  for (const { host, port } of places) {
    const problem = await connectProblem(host, port)
    if (problem === undefined) return undefined
    problems.push(problem)
  }
  return problems.join(', ')
}

async function askRegistry(
  targets: readonly RegistryTarget[],
  { serverCaPem: ca, client }: CredentialSet,
): Promise<RegistryProbeResult> {
  const problems: string[] = []
  for (const target of targets) {
    const answer = await probeRegistry(target, { ca, cert: client.certPem, key: client.keyPem })
    if (answer.problem === undefined) return answer
    problems.push(answer.problem)
  }
  return { problem: problems.join(', '), skewMs: undefined }
}

/**
 * Reads the node's UDP counters from its metrics.
 * @param earlier an earlier scrape. If given, only datagrams since then are counted.
 */
export function udpFacts(
  config: NodeConfig,
  { status, peers, metrics }: NodeAnswers,
  earlier = '',
): UdpFacts {
  const count = (name: string) => metricValue(metrics, name) - metricValue(earlier, name)
  return {
    port: config.p2p.listen[0]?.port ?? 0,
    wanted: config.p2p.udp,
    available: status.udp,
    othersAlive: peers.filter(({ self, state }) => !self && state === 'alive').length,
    received: count('starling_datagrams_received_total'),
    tcpOnly: count('starling_membership_events_total{event="probe-tcp-only"}'),
    wrongKey: count('starling_datagrams_refused_total{reason="unknown-key"}'),
  }
}

/** Reads one sample from Prometheus text, or 0 if it is absent. */
export function metricValue(text: string, name: string): number {
  const line = text.split('\n').find((candidate) => candidate.startsWith(`${name} `))
  return line === undefined ? 0 : Number(line.slice(name.length + 1))
}

/** Tries a TCP connection to each bootstrap address. */
export async function bootstrapFacts(config: NodeConfig) {
  const facts: { address: string; problem: string | undefined }[] = []
  await forEachBounded(config.bootstrap.slice(0, maxPeers), concurrency, async ({ host, port }) => {
    facts.push({ address: formatEndpoint({ host, port }), problem: await connectProblem(host, port) })
  })
  return facts.sort((a, b) => (a.address < b.address ? -1 : 1))
}
