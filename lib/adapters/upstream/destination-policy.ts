// Decides where a registry's redirects and token realms may lead, by the rules of containerd's destination policy. It performs no I/O.

import ipaddr from 'ipaddr.js'

export type AddressClass =
  'public' | 'private' | 'loopback' | 'link-local' | 'carrier-grade NAT' | 'metadata' | 'testing' | 'reserved'

type Address = ipaddr.IPv4 | ipaddr.IPv6

/** By the library's name of a range. Any other range is reserved. */
const classes: Readonly<Record<string, AddressClass>> = {
  unicast: 'public',
  amt: 'public',
  as112: 'public',
  as112v6: 'public',
  private: 'private',
  uniqueLocal: 'private',
  deprecatedSiteLocal: 'private',
  loopback: 'loopback',
  // Linux connects these addresses to the machine itself.
  unspecified: 'loopback',
  linkLocal: 'link-local',
  carrierGradeNat: 'carrier-grade NAT',
  benchmarking: 'testing',
}

const subnets = (list: string) => list.split(/\s+/).map((subnet) => ipaddr.parseCIDR(subnet))

/** The ranges that the library does not tell from their surroundings. */
const ownRanges = {
  // The clouds' services for metadata and credentials.
  metadata: subnets(`100.100.100.200/32 168.63.129.16/32 169.254.0.23/32 169.254.42.42/32 169.254.169.252/32
    169.254.169.254/32 169.254.170.2/32 169.254.170.23/32 192.0.0.192/32 fd00:42::42/128 fd00:c1::a9fe:a9fe/128
    fd00:ec2::23/128 fd00:ec2::254/128 fd00:a9fe:a9fe::1/128 fd20:ce::254/128 fe80::a9fe:a9fe/128`),
  // Proxies that intercept DNS map every name into 198.18.0.0/15.
  testing: subnets('192.0.2.0/24 198.18.0.0/15 198.51.100.0/24 203.0.113.0/24 2001:db8::/32 3fff::/20'),
}
const globalUnicast = ipaddr.parseCIDR('2000::/3')

/** The offset of the IPv4 address that an IPv6 address stands for, in bytes. */
const embeddings = [
  [ipaddr.parseCIDR('::ffff:0:0/96'), 12],
  [ipaddr.parseCIDR('64:ff9b::/96'), 12],
  [ipaddr.parseCIDR('2002::/16'), 2],
] as const

function withoutEmbedding(address: Address): Address {
  const [, offset] = embeddings.find(([subnet]) => address.kind() === 'ipv6' && address.match(subnet)) ?? []
  return offset === undefined
    ? address
    : ipaddr.fromByteArray(address.toByteArray().slice(offset, offset + 4))
}

/** Returns undefined for a host name. An IPv6 address may have brackets or a zone. */
export function classOf(host: string): AddressClass | undefined {
  const text = host.replace(/^\[|\]$|%.*/g, '')
  if (!ipaddr.isValid(text)) return undefined
  const address = withoutEmbedding(ipaddr.parse(text))
  const found = classes[address.range()] ?? 'reserved'
  const isUnassigned = found === 'public' && address.kind() === 'ipv6' && !address.match(globalUnicast)
  return ipaddr.subnetMatch(address, ownRanges, isUnassigned ? 'reserved' : found) as AddressClass
}

/** The policy for one request to a registry's host, including its redirects and tokens. */
export class DestinationPolicy {
  readonly host: URL
  /** A host name has none before its first direct response, and so never has one behind a proxy. */
  #ownClass: AddressClass | undefined

  constructor(hostUrl: string) {
    this.host = new URL(hostUrl)
    this.#ownClass = classOf(this.host.hostname)
  }

  /** Only this rule applies through a proxy, because the proxy resolves the name and connects. */
  allowsScheme({ protocol }: URL): boolean {
    return protocol === 'https:' || protocol === this.host.protocol
  }

  /** Whether a request for the URL may use a direct connection to the address. */
  allows(url: URL, address: string): boolean {
    const found = classOf(address)
    return found !== undefined && (this.#isFirst(url) || found === 'public' || found === this.#ownClass)
  }

  /** Call for each response on a direct connection. An unknown address allows no further class. */
  responded(url: URL, address: string): void {
    if (this.#isFirst(url)) this.#ownClass = classOf(address) ?? 'public'
  }

  #isFirst({ hostname }: URL): boolean {
    return this.#ownClass === undefined && hostname === this.host.hostname
  }
}
