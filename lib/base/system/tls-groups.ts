import { createSecureContext } from 'node:tls'
import { ignoreErrors } from '../core/errors.ts'

const classicGroups = 'X25519:P-256:P-384:P-521'

/**
 * The key exchange groups of this node's TLS connections, as the option `ecdhCurve`. The default list of Node.js 26 lacks
 * X25519 and prefers P-384, which is far slower: every client generates such a key, and a containerd without ML-KEM also
 * needs a second round trip. Older and FIPS builds of OpenSSL reject some of the names.
 */
export const ecdhCurve: string =
  [`X25519MLKEM768:${classicGroups}`, classicGroups].find(isSupported) ?? 'auto'

function isSupported(groups: string): boolean {
  return ignoreErrors(() => createSecureContext({ ecdhCurve: groups })) !== undefined
}
