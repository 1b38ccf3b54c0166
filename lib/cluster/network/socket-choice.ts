import { isIPv6 } from 'node:net'
import { type Endpoint, isLoopback } from '../../base/core/peer.ts'
import { parseAddress } from '../membership/machine/address.ts'

/**
 * Chooses the socket for sending to `to`. The IP family must match, and loopback is used only for loopback. A wildcard
 * socket is preferred because the kernel then picks the route. Otherwise the longest common prefix wins.
 * @returns an index into `bound`, or undefined if no socket is suitable
 */
export function chooseSocket(bound: readonly Endpoint[], to: string): number | undefined {
  const target = bitsOf(to)
  let best: { index: number; rank: number } | undefined
  for (const [index, { host }] of bound.entries()) {
    if (isIPv6(host) !== isIPv6(to)) continue
    const rank = rankOf(host, to, target)
    if (rank !== undefined && (best === undefined || rank > best.rank)) best = { index, rank }
  }
  return best?.index
}

function rankOf(host: string, to: string, target: Uint8Array): number | undefined {
  if (host === '0.0.0.0' || host === '::') return 200
  if (isLoopback(host) !== isLoopback(to)) return undefined
  return commonBits(bitsOf(host), target)
}

function commonBits(a: Uint8Array, b: Uint8Array): number {
  for (let index = 0; index < a.length; index++) {
    const difference = (a[index] ?? 0) ^ (b[index] ?? 0)
    if (difference !== 0) return index * 8 + Math.clz32(difference) - 24
  }
  return a.length * 8
}

/** The bytes of an IP address. */
function bitsOf(host: string): Uint8Array {
  const [address = host] = host.split('%')
  return parseAddress(address) ?? new Uint8Array()
}
