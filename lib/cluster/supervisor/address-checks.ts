import { isIP, isIPv6, SocketAddress } from 'node:net'
import { plainHost } from '../../base/core/host-rates.ts'
import { parseHostPort } from '../../base/core/peer.ts'
import { JoinRefusedError } from '../trust/join-refusal.ts'

/** Addresses that do not identify one machine: unspecified, multicast, broadcast and IPv6 link-local. */
const unusableAddress = /^(?:0\.|22[4-9]\.|23\d\.|2[45]\d\.|::$|ff|fe[89ab])/i

function isMachineAddress(address: string): boolean {
  return isIP(address) !== 0 && !address.includes('%') && !unusableAddress.test(comparableHost(address))
}

/** Normalizes a host for comparison: lowercases names and canonicalizes IPv6 addresses. */
export function comparableHost(host: string): string {
  return isIPv6(host)
    ? plainHost(new SocketAddress({ address: host, family: 'ipv6' }).address)
    : host.toLowerCase()
}

/** Returns the hosts of server URLs, normalized with `comparableHost`. */
export function hostsOf(urls: readonly string[]): readonly string[] {
  return urls.map((url) => comparableHost(URL.parse(url)?.hostname.replace(/^\[(.*)\]$/, '$1') ?? ''))
}

/**
 * Returns the addresses for a node's certificate: those that it declares, plus the request's source address.
 * @param foreign normalized server addresses, which are included only if the request came from them
 * @throws JoinRefusedError `malformed` if a declared address is not a routable unicast address
 */
export function certificateAddresses(
  declared: readonly string[],
  seen: string,
  foreign: ReadonlySet<string> = new Set(),
): readonly string[] {
  const bad = declared.find((address) => !isMachineAddress(address))
  if (bad !== undefined) {
    throw new JoinRefusedError('malformed', `${JSON.stringify(bad)} is not a usable unicast IP address`)
  }
  const own = plainHost(seen)
  const others = declared.filter((address) => !foreign.has(comparableHost(address)))
  return [...new Set([...others, ...(isMachineAddress(own) ? [own] : [])])]
}

/**
 * Validates and deduplicates the p2p endpoints that a node declares.
 * @throws JoinRefusedError `malformed`
 */
export function memberEndpoints(declared: readonly string[]): readonly string[] {
  const bad = declared.find((text) => {
    const endpoint = parseHostPort(text)
    return endpoint === undefined || endpoint.port === 0 || !isMachineAddress(endpoint.host)
  })
  if (bad === undefined) return [...new Set(declared)]
  throw new JoinRefusedError('malformed', `${JSON.stringify(bad)} is not an address with a port`)
}

/** Whether the text has exactly the form `https://host:port`. */
export function isServerUrl(text: string): boolean {
  const url = URL.parse(text)
  return url?.protocol === 'https:' && url.host !== '' && text === `https://${url.host}` && url.port !== ''
}
