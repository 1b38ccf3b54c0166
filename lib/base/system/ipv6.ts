import { readFileSync } from 'node:fs'

/** Reads the kernel's list of IPv6 addresses. Returns undefined if IPv6 is disabled at boot. */
export function readIpv6Interfaces(): string | undefined {
  try {
    return readFileSync('/proc/net/if_inet6', 'latin1')
  } catch {
    return undefined
  }
}
