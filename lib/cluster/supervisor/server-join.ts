import { retryDelayMs } from '../../base/core/backoff.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import { describeError, StarlingError } from '../../base/core/errors.ts'
import type { Logger, Rng } from '../../base/core/ports.ts'
import type { FolderContent } from '../trust/folder.ts'
import type { Identity } from '../trust/identity.ts'
import { tokenSecret } from '../trust/join-token.ts'
import { decryptWithToken } from '../trust/state-encryption.ts'
import type { SealedAnswer } from './api.ts'
import { createSupervisorClient } from './client.ts'
import { formatState, parseState, stateFile } from './cluster-store.ts'
import { readJoinToken } from './token-file.ts'
import { trustedRootsFor } from './trusted-roots.ts'
import { pause } from './waiting.ts'

const retryBackoff = { firstMs: 500, maxMs: 10_000 }

/**
 * Joins an existing server with a server token and returns the files for the local server directory.
 * @throws StarlingError TOKEN_INVALID, SERVER_UNREACHABLE, SERVER_UNTRUSTED, JOIN_REFUSED
 */
export async function fetchServerFolder(
  config: NodeConfig,
  {
    identity,
    ...own
  }: {
    readonly password: string
    readonly urls: readonly string[]
    readonly identity: Identity
  },
  { log, signal }: { readonly log: Logger; readonly signal: AbortSignal },
): Promise<FolderContent> {
  const { join } = config
  const token = join === undefined ? undefined : await readJoinToken(join)
  if (join === undefined || token === undefined) {
    throw new StarlingError('TOKEN_INVALID', 'a server token is required to join as a server', {
      hint: 'run starling token create --usage server on a server, save the token in a file and set tokenFile to its path',
    })
  }
  const anchors = await trustedRootsFor(join.server, token, { log, signal })
  using client = createSupervisorClient({ url: join.server, anchors, identity })
  const secret = tokenSecret(token)
  const body = { name: config.node.name, token: secret, ...own }
  const answer = await client.call<SealedAnswer>('POST', '/v1/servers/join', { body, signal })
  const bytes = (text: unknown) => Buffer.from(String(text), 'base64')
  const at = { salt: bytes(answer.salt), nonce: bytes(answer.nonce) }
  const plain = decryptWithToken(secret, bytes(answer.sealed), at)
  const state = parseState(Buffer.from(plain).toString('utf8'), `the response from ${join.server}`)
  return { [stateFile]: { text: formatState(state), secret: true } }
}

/**
 * Retries with backoff while the servers are unreachable, busy or rate-limiting.
 * @throws any other error immediately, or the last error when `signal` aborts
 */
export async function retryWhileUnavailable<T>(
  act: () => Promise<T>,
  { rng, signal, log }: { readonly rng: Rng; readonly signal: AbortSignal; readonly log: Logger },
): Promise<T> {
  for (let attempt = 0; ; attempt += 1) {
    try {
      return await act()
    } catch (error) {
      const isBusy = error instanceof StarlingError && isTemporary(error)
      if (!isBusy || signal.aborted) throw error
      log.warn({ reason: describeError(error), attempt }, 'cannot join the cluster yet; retrying')
      await pause(retryDelayMs(attempt, retryBackoff, rng), signal)
      if (signal.aborted) throw error
    }
  }
}

function isTemporary({ code, reason }: StarlingError): boolean {
  return code === 'SERVER_UNREACHABLE' || reason === 'busy' || reason === 'rate'
}
