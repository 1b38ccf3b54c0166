import { BlockList, isIP } from 'node:net'
import type { NodeConfig } from '../../base/core/config.ts'
import { type Endpoint, formatEndpoint, isLoopback } from '../../base/core/peer.ts'
import { type MachineAddress, machineAddresses } from './machine-addresses.ts'

/** Maximum number of addresses in a signed member record. */
const maxAdvertised = 4

/** Interfaces of container networks. Their addresses are often the same on many hosts. */
const containerDevice =
  /^(?:antrea|br-[0-9a-f]{12}$|cali|cbr|cilium|cni|docker|dummy|flannel|genev|kube-|lxc|lxdbr|nodelocaldns|ovn|podman|tunl|veth|virbr|vxlan|weave)/

const isWildcard = (host: string): boolean => host === '0.0.0.0' || host === '::'
const familyOf = (host: string) => (host.includes(':') ? 'ipv6' : 'ipv4')

/** Whether a wildcard listener covers `host`. `::` also covers IPv4 unless `0.0.0.0` is listed separately. */
function covers(wildcard: string, host: string, listen: readonly Endpoint[]): boolean {
  if (familyOf(wildcard) === familyOf(host)) return true
  return wildcard === '::' && !listen.some((other) => other.host === '0.0.0.0')
}

/** Hints for ranking local addresses by how likely peers are to reach them. */
export interface AddressHints {
  /** IP addresses of other nodes, taken from the configuration. */
  readonly others?: readonly string[]
  /** Whether this node's certificate includes the address. */
  readonly isNamed?: (host: string) => boolean
}

/** Returns the hosts of the configured bootstrap peers and server. */
export function othersIn({ bootstrap, join }: NodeConfig): readonly string[] {
  const server = join === undefined ? [] : [new URL(join.server).hostname.replace(/^\[(.*)\]$/, '$1')]
  return [...bootstrap.map(({ host }) => host), ...server]
}

/**
 * Returns the endpoints to advertise to peers, best first. Configured endpoints take precedence. Otherwise the listen
 * addresses are used, with wildcards expanded to the interface addresses (or loopback if there are none).
 */
export function advertisedEndpoints(
  listen: readonly Endpoint[],
  configured: readonly Endpoint[],
  hints: AddressHints = {},
  machine: readonly MachineAddress[] = machineAddresses(),
): Endpoint[] {
  if (configured.length > 0)
    return [...new Map(configured.map((one) => [formatEndpoint(one), one])).values()].slice(0, maxAdvertised)
  const ranked = rankAddresses(machine, hints)
  const found = new Map<string, Endpoint>()
  for (const { host, port } of listen) {
    const hosts = isWildcard(host) ? ranked.filter((one) => covers(host, one, listen)) : [host]
    for (const address of hosts) found.set(`${address}|${port}`, { host: address, port })
  }
  if (found.size === 0) for (const { port } of listen) found.set(`|${port}`, { host: '127.0.0.1', port })
  return withBothFamilies([...found.values()])
}

/** Sorts addresses by likely reachability. Container networks are used only as a last resort. */
function rankAddresses(
  machine: readonly MachineAddress[],
  { others = [], isNamed = () => false }: AddressHints,
): string[] {
  const rank = (address: MachineAddress): number =>
    (others.some((other) => isInSubnet(address, other)) ? 0 : 2) + (isNamed(address.host) ? 0 : 1)
  const outside = machine.filter(({ device }) => !containerDevice.test(device))
  return (outside.length > 0 ? outside : [...machine])
    .toSorted((a, b) => rank(a) - rank(b))
    .map(({ host }) => host)
}

/** Whether `other` is in the subnet of a local address. */
function isInSubnet({ host, prefixBits }: MachineAddress, other: string): boolean {
  if (isIP(other) === 0 || familyOf(host) !== familyOf(other)) return false
  const network = new BlockList()
  network.addSubnet(host, prefixBits, familyOf(host))
  return network.check(other, familyOf(other))
}

/** Truncates the list to fit a member record, keeping at least one endpoint of each IP family. */
function withBothFamilies(endpoints: readonly Endpoint[]): Endpoint[] {
  const chosen = endpoints.slice(0, maxAdvertised)
  const missing = endpoints.find(({ host }) => chosen.every((one) => familyOf(one.host) !== familyOf(host)))
  return missing === undefined ? chosen : [...chosen.slice(0, -1), missing]
}

/** Returns a predicate that matches endpoints at which this node would connect to itself. */
export function ownEndpoints(
  listen: readonly Endpoint[],
  machine: readonly MachineAddress[],
): (endpoint: Endpoint) => boolean {
  const here = new Set(machine.map(({ host }) => host))
  return ({ host, port }) =>
    listen.some((own) => {
      if (own.port !== port) return false
      const isLocal = isLoopback(host) || here.has(host)
      return own.host === host || (isLocal && isWildcard(own.host) && covers(own.host, host, listen))
    })
}
