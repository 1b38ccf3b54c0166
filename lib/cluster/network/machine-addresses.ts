import { type NetworkInterfaceInfo, networkInterfaces } from 'node:os'
import { readIpv6Interfaces } from '../../base/system/ipv6.ts'
import { unpackAddress } from '../membership/machine/address.ts'

/** An address of an active local network interface. */
export interface MachineAddress {
  readonly host: string
  /** Subnet prefix length. */
  readonly prefixBits: number
  readonly device: string
}

/** Link-local addresses, which are not routable. */
const linkLocal = /^(?:fe[89ab]|169\.254\.)/i
/** IFA_F_TEMPORARY and IFA_F_DEPRECATED of linux/if_addr.h. */
const temporaryFlags = 0x21

/** Returns the local addresses in system order, excluding loopback, link-local and temporary ones. */
export function machineAddresses(): MachineAddress[] {
  const all = Object.entries(networkInterfaces()).flatMap(([device, list = []]) =>
    list
      .filter(({ internal, address }) => !internal && !linkLocal.test(address))
      .map((entry) => ({ host: entry.address, prefixBits: prefixOf(entry), device })),
  )
  if (!all.some(({ host }) => host.includes(':'))) return all
  const temporary = temporaryAddresses()
  return all.filter(({ host }) => !temporary.has(host))
}

function prefixOf({ cidr, family }: NetworkInterfaceInfo): number {
  return Number(cidr?.split('/')[1] ?? (family === 'IPv6' ? 128 : 32))
}

/** Returns temporary (privacy extension) and deprecated IPv6 addresses, which are too short-lived to advertise. */
function temporaryAddresses(): ReadonlySet<string> {
  const lines = readIpv6Interfaces()?.split('\n') ?? []
  return new Set(
    lines.flatMap((line) => {
      const [bytes = '', , , , flags = '0'] = line.split(/\s+/)
      if ((Number.parseInt(flags, 16) & temporaryFlags) === 0) return []
      return [unpackAddress(Buffer.from(bytes, 'hex'))]
    }),
  )
}
