import { advice } from '../../base/core/advice.ts'
import { type CheckResult, ok, warning, wrong } from '../../base/core/check-line.ts'
import { type Endpoint, formatEndpoint } from '../../base/core/peer.ts'
import { someOf } from '../../base/core/some-of.ts'
import { slowContent } from '../../node/status/containerd-view.ts'

const dayMs = 86_400_000
const soonMs = 14 * dayMs
const clockWarningMs = 30_000
/** Certificates are backdated by five minutes, so a node with a larger skew rejects new ones. */
const maxClockSkewMs = 300_000

export function certificatesResult(
  certificates: readonly { readonly name: string; readonly notAfterMs: number }[],
  nowMs: number,
): CheckResult {
  const soon = certificates.filter(({ notAfterMs }) => notAfterMs - nowMs < soonMs)
  if (soon.length === 0) return ok('all certificates are valid for at least two weeks')
  const named = soon.map(
    ({ name, notAfterMs }) => `${name} in ${Math.floor((notAfterMs - nowMs) / dayMs)} days`,
  )
  return warning(
    'CERTIFICATE_EXPIRING',
    `certificates expire soon: ${named.join(', ')}; for their renewal, see ${advice.command('status')}`,
  )
}

export interface PortFacts {
  readonly endpoint: Endpoint
  readonly transport: 'TCP' | 'UDP'
  /** The running node listens there. */
  readonly own: boolean
  /** The system error code if binding failed. */
  readonly bindError: string | undefined
  readonly nodeRuns: boolean
}

const usualPortOwners: Readonly<Record<number, string>> = {
  6443: 'a Kubernetes API server (also of K3s and RKE2) uses 6443',
  9345: 'an RKE2 server uses 9345',
  5001: 'the embedded registry of K3s and RKE2 uses 5001',
}

export function portResult({ endpoint, transport, own, bindError, nodeRuns }: PortFacts): CheckResult {
  const place = `${transport} ${formatEndpoint(endpoint)}`
  if (own) return ok(`${place}: this node listens`)
  switch (bindError) {
    case undefined:
      return nodeRuns
        ? warning(
            'PORT_NOT_LISTENING',
            `${place} is free, but the running node does not listen there; see ${advice.command('status')}`,
          )
        : ok(`${place} is free`)
    case 'EADDRINUSE': {
      const hint = usualPortOwners[endpoint.port]
      const who = hint === undefined ? '' : ` (${hint})`
      return wrong(
        'PORT_UNAVAILABLE',
        `${place} is taken by another program${who}; stop that program, or choose another port`,
      )
    }
    case 'EADDRNOTAVAIL':
      return wrong(
        'PORT_UNAVAILABLE',
        `${place}: this machine does not have the address; correct listen in config.yaml`,
      )
    case 'EACCES':
      return wrong(
        'PORT_UNAVAILABLE',
        `${place} requires privileges; run as root or choose a port above 1023`,
      )
    default:
      return wrong('PORT_UNAVAILABLE', `${place} cannot be used (${bindError})`)
  }
}

export interface PeerFacts {
  readonly name: string
  readonly state: string
  /** Why the port was unreachable, if it was. */
  readonly p2pProblem: string | undefined
  readonly registryProblem: string | undefined
  /** The peer's clock minus the local one, if known. */
  readonly skewMs: number | undefined
}

/** Reports whether peers are known and their TCP ports are reachable. */
export function peersResult(peers: readonly PeerFacts[], hasBootstrap: boolean): CheckResult {
  if (peers.length === 0) {
    return hasBootstrap
      ? wrong('NO_PEERS', 'no peer has responded yet; check that bootstrap lists running nodes')
      : warning('BOOTSTRAP_INCOMPLETE', 'no peer is known, and bootstrap is empty; list some nodes there')
  }
  const problems = peers.flatMap(({ name, p2pProblem, registryProblem }) => [
    ...(p2pProblem === undefined ? [] : [`p2p of ${name}: ${p2pProblem}`]),
    ...(registryProblem === undefined ? [] : [`registry of ${name}: ${registryProblem}`]),
  ])
  if (problems.length > 0)
    return wrong('PEER_PORT_BLOCKED', `${someOf(problems)}; open these ports between the nodes`)
  return ok(`${peers.length} ${peers.length === 1 ? 'node responds' : 'nodes respond'} on both ports`)
}

export interface ReachFacts {
  readonly address: string
  /** The address and the connection error, if the connection failed. */
  readonly problem: string | undefined
}

const problemsOf = (targets: readonly ReachFacts[]) => targets.flatMap(({ problem }) => problem ?? [])

export function serversResult(targets: readonly ReachFacts[]): CheckResult {
  const problems = problemsOf(targets)
  if (problems.length === 0) return ok('all servers accept connections')
  return problems.length === targets.length
    ? wrong(
        'SERVERS_UNREACHABLE',
        `no server responds: ${someOf(problems)}; nodes cannot join or renew certificates: start a server, and allow these TCP ports in the firewall`,
      )
    : warning('SERVER_DOWN', `some servers do not respond: ${someOf(problems)}`)
}

/** Replaces `peersResult` while no local node is running. */
export function bootstrapResult(targets: readonly ReachFacts[]): CheckResult {
  if (targets.length === 0)
    return warning(
      'BOOTSTRAP_INCOMPLETE',
      'bootstrap is empty, so this node cannot discover peers; list some nodes there',
    )
  const problems = problemsOf(targets)
  if (problems.length === 0) return ok('all bootstrap nodes accept connections')
  return problems.length === targets.length
    ? wrong('NO_PEERS', `no bootstrap node responds: ${someOf(problems)}`)
    : warning('BOOTSTRAP_INCOMPLETE', `some bootstrap nodes do not respond: ${someOf(problems)}`)
}

export interface UdpFacts {
  readonly port: number
  /** `p2p.udp` of the configuration. */
  readonly wanted: boolean
  /** The node could open its sockets. */
  readonly available: boolean
  readonly othersAlive: number
  /** Datagrams from members in the sampled period. */
  readonly received: number
  /** Probes that got a response over TCP but not over UDP. */
  readonly tcpOnly: number
  /** Datagrams that were encrypted with a different PSK. */
  readonly wrongKey: number
}

export function udpResult({
  port,
  wanted,
  available,
  othersAlive,
  received,
  tcpOnly,
  wrongKey,
}: UdpFacts): CheckResult {
  if (!wanted) return ok('UDP is disabled (p2p.udp); members are probed over TCP, which takes longer')
  if (!available)
    return warning(
      'UDP_DEGRADED',
      'the node could not open its UDP socket; members are probed over TCP, which takes longer',
    )
  if (othersAlive === 0) return ok('there are no live peers to test with')
  if (wrongKey > 0 && (received === 0 || tcpOnly > received / 20))
    return wrong(
      'PEER_PSK_MISMATCH',
      'received UDP packets are encrypted with another PSK; use the same psk file on all nodes',
    )
  if (received === 0) {
    return warning(
      'UDP_BLOCKED',
      `no UDP packets received from peers; allow UDP port ${port} in the firewall, or ${advice.set({ 'p2p.udp': false })}`,
    )
  }
  return tcpOnly > received / 20
    ? warning(
        'UDP_DEGRADED',
        `${tcpOnly} probes succeeded over TCP only; allow UDP port ${port} in the firewall of every node`,
      )
    : ok('UDP packets arrive from peers')
}

/** Compares this machine's clock with those of other nodes. */
export function clockResult(peers: readonly PeerFacts[]): CheckResult {
  const skews = peers.flatMap(({ name, skewMs }) => (skewMs === undefined ? [] : [{ name, skewMs }]))
  if (skews.length === 0)
    return ok('within the validity of the certificates; no peer is available for comparison')
  const far = skews.filter(({ skewMs }) => Math.abs(skewMs) >= clockWarningMs)
  if (far.length === 0)
    return ok(`within 30 s of ${skews.length} ${skews.length === 1 ? 'other node' : 'other nodes'}`)
  const shown = far.map(({ name, skewMs }) => {
    return `${name} is ${Math.round(Math.abs(skewMs) / 1000)} s ${skewMs > 0 ? 'ahead' : 'behind'}`
  })
  const here =
    far.length * 2 > skews.length ? 'the clock of this machine is off' : 'the clock of another node is off'
  const detail = `${here}: ${someOf(shown)}; synchronize it with NTP`
  const isWrong = far.some(({ skewMs }) => Math.abs(skewMs) >= maxClockSkewMs)
  return isWrong ? wrong('CLOCK_WRONG', detail) : warning('CLOCK_SKEWED', detail)
}

/** @param problem why the content directory is unreadable */
export function contentResult(
  kind: string,
  place: string | undefined,
  problem: string | undefined,
): CheckResult {
  if (problem === undefined) return ok(`${place} can be read`)
  return kind === 'containerd' ? slowContent(problem) : wrong('STORE_UNAVAILABLE', problem)
}

/** Reports whether a registry's `WWW-Authenticate` challenge (RFC 7235) works with the credentials in hosts.toml. */
export function challengeResult(host: string, challenge: string | undefined): CheckResult {
  if (challenge === undefined) return ok(`${host} could not be queried; its credentials are sent in a header`)
  if (!/^bearer\b/i.test(challenge)) return ok(`${host} accepts Basic authentication`)
  return warning(
    'CONFIG_INEFFECTIVE',
    `${host} has a token server, to which hosts.toml cannot send credentials; put them in containerd's configuration under [plugins."io.containerd.grpc.v1.cri".registry.configs."${host}".auth], or use imagePullSecrets`,
  )
}
