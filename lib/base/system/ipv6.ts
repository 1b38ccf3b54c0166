import { readFileSync } from 'node:fs'
import { ignoreErrors } from '../core/errors.ts'

/** Reads the kernel's list of IPv6 addresses. Returns undefined if IPv6 is disabled at boot. */
export function readIpv6Interfaces(): string | undefined {
  return ignoreErrors(() => readFileSync('/proc/net/if_inet6', 'latin1'))
}
