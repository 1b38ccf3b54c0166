import { posix } from 'node:path'
import type { TrustFiles } from '../core/config.ts'

export const defaultTrustFolder = '/etc/starling/trust'

/** The subdirectory of `dataDir` for the trust files of servers and joined nodes. */
export const joinedTrustFolder = 'trust'

/** The subdirectory of `dataDir` for files issued from `trust.authority`. */
export const issuedTrustFolder = 'issued'

export const trustFileNames = {
  serverCa: 'server-ca.crt',
  clientCa: 'client-ca.crt',
  servingCert: 'serving.crt',
  servingKey: 'serving.key',
  clientCert: 'client.crt',
  clientKey: 'client.key',
  psk: 'psk',
  identity: 'identity.key',
  revocations: 'revocations.json',
} as const satisfies Required<TrustFiles>

/** The file names in a trust directory. */
export function trustFilesIn(folder: string): TrustFiles {
  const paths = Object.entries(trustFileNames).map(([key, name]) => [key, posix.join(folder, name)])
  return Object.fromEntries(paths) as unknown as TrustFiles
}
