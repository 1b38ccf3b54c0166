import { randomBytes, X509Certificate } from 'node:crypto'
import { makeClusterRoots, type Validity } from '../trust/certificates.ts'
import { withToken } from '../trust/cluster-changes.ts'
import { type ClusterState, emptyState, type TokenEntry } from '../trust/cluster-state.ts'
import type { FolderContent } from '../trust/folder.ts'
import { formatJoinToken, rootHashOf, type TokenUsage, tokenSecret } from '../trust/join-token.ts'
import { minPskSizeBytes } from '../trust/keyring.ts'
import { backdateMs } from '../trust/revocation-list.ts'
import { hashSecret, saltSizeBytes } from '../trust/secret-hash.ts'
import { formatState, stateFile } from './cluster-store.ts'

const authorityLifeMs = 3650 * 86_400_000
const idAlphabet = 'abcdefghijklmnopqrstuvwxyz234567'

/** Generates a token's public ID and its secret 160-bit key. */
function makeTokenKey(): { id: string; key: string } {
  const id = [...randomBytes(10)].map((byte) => idAlphabet[byte % idAlphabet.length]).join('')
  return { id, key: randomBytes(20).toString('hex') }
}

/** Returns the hash of the root CA that new tokens pin. */
function currentRootHash(state: ClusterState): string {
  return rootHashOf(new X509Certificate(state.authority.serverCa.certPem).raw)
}

export function validityOfRoots(nowMs: number): Validity {
  return { notBeforeMs: nowMs - backdateMs, notAfterMs: nowMs + authorityLifeMs }
}

/** Generates the first server's files: the CAs, a PSK, and non-expiring node and server tokens. */
export async function makeFirstServerFolder(serverName: string, nowMs: number): Promise<FolderContent> {
  const { serverCa, clientCa } = await makeClusterRoots(validityOfRoots(nowMs))
  const authority = {
    serverCa,
    clientCa,
    serverCaPem: serverCa.certPem,
    clientCaPem: clientCa.certPem,
    keyring: [randomBytes(minPskSizeBytes).toString('hex')],
  }
  let state = emptyState(authority, serverName)
  const files: Record<string, FolderContent[string]> = {}
  for (const usage of ['node', 'server'] as const) {
    const { id, entry, text } = await makeToken(state, { usage, description: `first ${usage} token` }, nowMs)
    state = withToken(state, id, entry, nowMs)
    files[`${usage}-token`] = { text: `${text}\n`, secret: true }
  }
  return { ...files, [stateFile]: { text: formatState(state), secret: true } }
}

/** Creates a join token. Only `text` contains the secret; the entry stores its hash. */
export async function makeToken(
  state: ClusterState,
  wanted: {
    readonly usage: TokenUsage
    readonly description: string
    readonly expiresMs?: number | undefined
  },
  nowMs: number,
): Promise<{ id: string; entry: TokenEntry; text: string }> {
  const token = makeTokenKey()
  const secret = await hashSecret(tokenSecret(token), randomBytes(saltSizeBytes))
  const { usage, description, expiresMs } = wanted
  const text = formatJoinToken({ ...token, usage, rootHash: currentRootHash(state) })
  return { id: token.id, entry: { usage, secret, description, createdMs: nowMs, expiresMs }, text }
}
