import { networkInterfaces } from 'node:os'

/** Whether the host name of a URL is `localhost` or one of this machine's addresses. It resolves no names. */
export function isLocalHost(hostname: string): boolean {
  const address = hostname.replace(/^\[|\]$/g, '')
  if (address === 'localhost' || /^127(?:\.\d+){3}$/.test(address)) return true
  return Object.values(networkInterfaces()).some((list) => list?.some((one) => one.address === address))
}
