import { canonicalIp, isHostName, isWildcardIp } from '../../../base/config/ip.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import { parseHostPort } from '../../../base/core/peer.ts'

export interface BootAddress {
  /** An IP address without brackets, or a name in lower case. */
  readonly host: string
  /** Undefined stands for the port on which the nodes listen. */
  readonly port: number | undefined
}

/**
 * Parses `--address`. The result needs no quoting in a script, TOML or YAML.
 * @throws StarlingError USAGE
 */
export function parseBootAddress(text: string): BootAddress {
  const { host: given, port } = parseHostPort(text) ?? { host: text.replace(/^\[(.*:.*)\]$/, '$1') }
  const host = canonicalIp(given) ?? (isHostName(given) ? given.toLowerCase().replace(/\.$/, '') : undefined)
  const refuse = (hint: string) =>
    new StarlingError('USAGE', `invalid --address ${JSON.stringify(text)}`, { hint })
  if (host === undefined || isWildcardIp(host) || port === 0)
    throw refuse('use HOST or HOST:PORT, such as 10.0.0.5 or mirror.example.com:5005')
  // Containerd cannot resolve the name of a Service. The test of the address would not notice that, because it runs in a pod.
  if (/\.svc(?:\.|$)/.test(host))
    throw refuse("containerd does not use the cluster's DNS, so use a name that the nodes resolve")
  return { host, port }
}
