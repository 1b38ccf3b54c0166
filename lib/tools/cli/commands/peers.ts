import type { Command } from 'commander'
import type { PeerFlightView, PeerView, QuarantineView } from '../../../base/core/ops-view.ts'
import { formatSize } from '../../../base/core/units.ts'
import { type CliContext, examples } from '../context.ts'
import { addNodeOptions, findNode, type NodeOptions } from '../find-node.ts'
import { fetchPeerOverview, truncationNote } from '../lists.ts'
import { formatTable, type OutputFormat, outputOption, print, printable } from '../output.ts'

const maxShownRegistries = 4
const maxShownFlights = 24

/** `starling peers` */
export function addPeersCommand(program: Command, context: CliContext): void {
  const peers = addNodeOptions(program.command('peers'))
    .helpCommand(false)
    .description(
      'List all known cluster members, including dead ones. An asterisk marks the local node.\n\nThe output also shows peers that are avoided as slow or unresponsive, peers that were quarantined for sending corrupt data, and the shared downloads that this node participates in or coordinates.',
    )
    .option('--search <word>', 'filter by name, zone, version, address or peer ID')
    .addOption(outputOption())
    .addHelpText(
      'after',
      examples(
        ['starling peers', 'List all members'],
        ['starling peers --search rack-7', 'List the members in one zone'],
        ['starling peers --output json', 'Print JSON for scripts'],
        ['starling peers release node-3', 'Release a peer from quarantine'],
      ),
    )
    .action(async (options: NodeOptions & { output: OutputFormat; search?: string }) => {
      const node = await findNode(options)
      const { output, search } = options
      if (output === 'table' && process.stdout.isTTY) {
        const part = await fetchPeerOverview(node, search)
        context.write(`${peersText(part.items)}${truncationNote(part)}`)
        return
      }
      const all = search === undefined ? await node.peers() : (await node.listPeers({ search })).items
      print(context, output, all, peersText)
    })

  peers
    .command('release')
    .summary('Release a peer from quarantine')
    .description("Release a repaired peer from this node's quarantine.")
    .argument('<peer>', 'node name or peer ID')
    .addHelpText('after', examples(['starling peers release node-3', 'Allow downloads from node-3 again']))
    .action(async (peer: string, _options: object, command: Command) => {
      const node = await findNode(command.optsWithGlobals<NodeOptions>())
      const { name } = await node.admin<QuarantineView>('peers-release', { peer })
      context.write(`${name}: released\n`)
    })
}

function peersText(peers: readonly PeerView[]): string {
  const header = [
    'name',
    'state',
    'since',
    'incarnation',
    'rtt',
    'connected',
    'digests',
    'registries',
    'zone',
    'addresses',
    'version',
    'peer id',
  ]
  const rows = peers.map((peer) => [
    `${peer.name}${peer.self ? '*' : ''}`,
    [peer.state, peer.quarantine && 'quarantined', peer.avoided && 'avoided'].filter(Boolean).join(', '),
    peer.since,
    String(peer.incarnation),
    peer.rttMs === null ? '-' : `${peer.rttMs.toFixed(1)}ms`,
    peer.self ? '-' : peer.connected ? 'yes' : 'no',
    String(peer.digests),
    registriesText(peer),
    peer.zone === '' ? '-' : peer.zone,
    peer.addresses.join(','),
    peer.version,
    peer.peerId,
  ])
  const kept = peers.flatMap((peer) => peer.quarantine ?? [])
  return `${formatTable(header, rows)}${flightsText(peers)}${peers.map(avoidedText).join('')}${kept.map(quarantineText).join('')}`
}

function flightsText(peers: readonly PeerView[]): string {
  const flights = peers.flatMap(({ name, flights = [] }) => flights.map((flight) => ({ name, flight })))
  const lines = flights.slice(0, maxShownFlights).map(({ name, flight }) => flightText(name, flight))
  const more = flights.length - lines.length
  return [...lines, ...(more > 0 ? [`and ${more} more shared downloads\n`] : [])].join('')
}

function flightText(name: string, flight: PeerFlightView): string {
  const { digest, role, parent, reachedBytes, sizeBytes } = flight
  const how =
    role === 'lead'
      ? 'from upstream as the leader'
      : parent === null
        ? '(waiting for a source)'
        : `from ${parent}`
  const size = sizeBytes === null ? 'an unknown size' : formatSize(sizeBytes)
  return `${printable(`${name} is downloading ${digest} ${how}: ${formatSize(reachedBytes)} of ${size}`)}\n`
}

function registriesText(peer: PeerView): string {
  if (peer.registriesCount === 0) return '-'
  const shown = peer.registries.slice(0, maxShownRegistries)
  const more = peer.registriesCount - shown.length
  if (shown.length === 0) return String(peer.registriesCount)
  return `${shown.join(',')}${more > 0 ? ` and ${more} more` : ''}`
}

function avoidedText({ name, avoided }: PeerView): string {
  return avoided === undefined
    ? ''
    : `${printable(`${name} is avoided until ${avoided.until}: ${avoided.reason}`)}\n`
}

function quarantineText({ name, since, until, digest, reason, times }: QuarantineView): string {
  const often = times > 1 ? ` (${times} times so far)` : ''
  const line = `${name} is quarantined from ${since} until ${until}${often}: corrupt data for ${digest}: ${reason}`
  return `${printable(line)}\n`
}
