import { StarlingError } from '../../base/core/errors.ts'
import type { Logger } from '../../base/core/ports.ts'
import type { JoinToken } from '../trust/join-token.ts'
import { anchorsOf, rootsOf } from '../trust/pinned-root.ts'
import { fetchCaBundle } from './client.ts'

/**
 * Fetches a server's CA bundle and verifies it against the token's hash before any secret is sent. If the token has no
 * hash, any server is trusted and a warning is logged.
 * @throws StarlingError SERVER_UNREACHABLE, SERVER_UNTRUSTED
 */
export async function trustedRootsFor(
  url: string,
  token: JoinToken,
  { log, signal }: { readonly log: Logger; readonly signal: AbortSignal },
): Promise<readonly string[]> {
  const bundle = await fetchCaBundle(url, signal)
  if (token.rootHash !== undefined) {
    const anchors = anchorsOf(bundle, token.rootHash)
    if (anchors !== undefined) return anchors
    throw new StarlingError('SERVER_UNTRUSTED', `the CA of ${url} does not match the hash in the token`, {
      hint: 'the token was not sent; check the server address and that the token belongs to this cluster',
    })
  }
  const roots = rootsOf(bundle)
  if (roots.length === 0) {
    throw new StarlingError('SERVER_UNTRUSTED', `${url} sent no CA certificate`)
  }
  log.warn(
    { url, roots: roots.map(({ hash }) => hash) },
    'THE TOKEN HAS NO CA HASH: sending it to an unverified server; use the full token (K10…::…)',
  )
  return roots.map(({ pem }) => pem)
}
