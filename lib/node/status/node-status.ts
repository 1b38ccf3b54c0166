import type { CredentialSet } from '../../base/core/credentials.ts'
import type { ReadyView, StatusView } from '../../base/core/ops-view.ts'
import { formatEndpoint, type Member } from '../../base/core/peer.ts'
import { someOf } from '../../base/core/some-of.ts'
import { version } from '../../base/system/version.ts'
import { keepView } from '../../images/keep/status.ts'
import { accusationView, quarantineView } from '../../mirror/routing/quarantine/view.ts'
import type { PeerNetwork } from '../../mirror/wiring/peer-network-parts.ts'
import { bypassOf, bypassReason, containerdView } from './containerd-view.ts'
import { contactsOf, nodeProblems } from './node-problems.ts'
import { chainOf } from './own-chains.ts'
import { privateProblems } from './private-problems.ts'
import type { StatusSources } from './status-sources.ts'
import { upstreamViews } from './upstream-views.ts'

export function statusView(sources: StatusSources): StatusView {
  const { settings, mirror, credentials, clock, startedMs } = sources
  const { config, mirrors } = settings.current()
  const network = sources.mirror.network()
  const certificates = certificatesOf(credentials.current())
  const containerd = containerdView(sources)
  const keep = keepView(config.node.name, sources.kept.state())
  const prefetches = sources.prefetch.views()
  const upstreams = upstreamViews(sources)
  const misconfigured = privateProblems(settings.current(), network, upstreams)
  const imports = sources.imports.view()
  const contacts = contactsOf(sources)
  const problems = [
    ...nodeProblems(sources, { certificates, containerd, imports, contacts, upstreams }),
    ...misconfigured.map(({ problem }) => problem),
  ]
  return {
    name: config.node.name,
    peerId: credentials.current().peerId,
    version,
    role: sources.role,
    zone: config.node.zone,
    startedAt: new Date(startedMs).toISOString(),
    uptimeMs: Math.max(0, clock.wallMs() - startedMs),
    sharing: { active: network !== undefined, reason: sharingReason(sources) },
    resolveTags: config.tagModes,
    ...privateOf(sources),
    ...(misconfigured.length === 0
      ? {}
      : {
          privateProblems: misconfigured.map(({ reason, problem }) => ({ reason, detail: problem.message })),
        }),
    registryListen: mirror.registryAddresses().map(formatEndpoint),
    p2pListen: (network?.host.listening() ?? []).map(formatEndpoint),
    udp: network?.udp.available() ?? false,
    store: network?.store.status() ?? {
      kind: config.store.type,
      state: 'stopped',
      version: undefined,
      problem: undefined,
      sinceMs: startedMs,
    },
    members: countStates(network?.membership.members() ?? []),
    connections: network?.host.connections().length ?? 0,
    registries: network?.catalog.summaries() ?? [],
    upstreams,
    seesFailures:
      network !== undefined &&
      bypassReason(containerd) === undefined &&
      [...mirrors.names, ...upstreams.map(({ registry }) => registry)].every(
        sources.hosts.snapshot().hasSecondEntry,
      ),
    certificates: certificates.map(({ name, notAfterMs }) => ({
      name,
      notAfter: new Date(notAfterMs).toISOString(),
    })),
    imports,
    ...(sources.cluster === undefined ? {} : { cluster: sources.cluster.view() }),
    ...(keep === undefined ? {} : { keep }),
    ...(prefetches && { prefetches }),
    flights: network?.flights.views() ?? [],
    ...(network === undefined ? {} : { quarantine: quarantineOf(network) }),
    ...(containerd === undefined ? {} : { containerd }),
    contacts: contacts.map(({ message }) => message),
    problems: problems.map(({ message }) => message),
    problemDetails: problems,
  }
}

/** The `private` setting. `open` lists the air-gapped registries, which cannot authorize pulls. */
function privateOf({ settings, mirror }: StatusSources): Pick<StatusView, 'private'> {
  const { config } = settings.current()
  const { mode, listed: images } = config.access
  if (mode === 'list') return images.length === 0 ? {} : { private: { images, open: [] } }
  const network = mirror.network()
  const withoutRule =
    network?.catalog.registries().filter((name) => !network.imageAccess.requests.guards(name)) ?? []
  return {
    private: {
      images: 'auto',
      mode,
      open: [...new Set([...withoutRule, ...(network?.imageAccess.absent() ?? [])])].sort(),
    },
  }
}

function quarantineOf({ quarantine }: PeerNetwork): NonNullable<StatusView['quarantine']> {
  return {
    peers: quarantine.current().map(quarantineView),
    by: quarantine.accusations().map(accusationView),
  }
}

export function readyView(sources: StatusSources): ReadyView {
  const network = sources.mirror.network()
  const store = network?.store.status()
  const isListing = store?.state === 'connected' && !network?.hasInventory()
  let reason: string | undefined
  if (store === undefined) reason = sources.cloneGuard.problem() ?? sources.mirror.problem()?.message
  else if (store.state !== 'connected') reason = `the store is not connected: ${store.problem ?? store.state}`
  else if (isListing) reason = 'the store is still being listed'
  if (sources.isStarting()) reason ??= 'the node is still starting'
  const passedBy = bypassOf(sources)
  return {
    ready: reason === undefined,
    reasons: reason === undefined ? [] : [reason],
    ...(passedBy !== undefined && { passedBy }),
    ...((isListing || sources.isStarting()) && { starting: true }),
  }
}

function sharingReason(sources: StatusSources): string {
  const { config, mirrors } = sources.settings.current()
  const { names, wildcard } = mirrors
  const reason = sources.cloneGuard.problem() ?? sources.mirror.problem()?.message
  if (reason !== undefined) return reason
  if (sources.cluster?.sharingAllowed.current() === false) {
    return 'embedded-registry is off on the servers: nothing is shared and no port is open, regardless of registries.yaml'
  }
  if (sources.mirror.network() === undefined) {
    return `${config.registries} lists no registry under mirrors: nothing is shared and no port is open`
  }
  const all = wildcard ? ['every registry in use'] : []
  return `mirrors ${[...(names.length > 0 ? [someOf(names, 10)] : []), ...all].join(', ')}`
}

function countStates(members: readonly Member[]): StatusView['members'] {
  const counts = { alive: 0, suspect: 0, stalled: 0, dead: 0, left: 0 }
  for (const member of members) counts[member.state] += 1
  return counts
}

/** Returns the expiry time of each of the node's certificates. */
export function certificatesOf(set: CredentialSet): { name: string; notAfterMs: number }[] {
  const { serving, client, serverCaPem, clientCaPem } = set
  const all = {
    serving: serving.certPem,
    client: client.certPem,
    'server-ca': serverCaPem,
    'client-ca': clientCaPem,
  }
  return Object.entries(all).map(([name, pem]) => ({
    name,
    notAfterMs: chainOf(pem)[0].validToDate.getTime(),
  }))
}
