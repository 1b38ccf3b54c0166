import type { JoinConfig } from '../../base/core/config.ts'
import type { CredentialSet } from '../../base/core/credentials.ts'
import { StarlingError } from '../../base/core/errors.ts'
import type { Logger, Rng } from '../../base/core/ports.ts'
import { shuffled } from '../../base/core/shuffled.ts'
import { tokenSecret } from '../trust/join-token.ts'
import type { JoinAnswer, JoinRequest, RenewRequest, WatchAnswer, WatchQuery } from './api.ts'
import { createSupervisorClient, type SupervisorClient } from './client.ts'
import { readJoinToken } from './token-file.ts'
import { trustedRootsFor } from './trusted-roots.ts'

const watchTimeoutMs = 40_000

/** A node's connection to the servers: over the network for an agent, in-process for a server. */
export interface ServerConnection {
  /** @throws StarlingError TOKEN_INVALID, SERVER_UNREACHABLE, SERVER_UNTRUSTED, JOIN_REFUSED */
  join(request: Omit<JoinRequest, 'token'>, signal: AbortSignal): Promise<JoinAnswer>
  /** @throws StarlingError SERVER_UNREACHABLE, SERVER_UNTRUSTED, JOIN_REFUSED */
  renew(request: RenewRequest, signal: AbortSignal): Promise<JoinAnswer>
  /** Long-polls for a change. Throws the same errors as `renew`. */
  watch(query: WatchQuery, signal: AbortSignal): Promise<WatchAnswer>
  /** Returns the server that responded last, or undefined while no server is available. */
  follows(): string | undefined
  /** Closes the connection; the next request opens a new one. */
  close(): void
}

export interface RemoteConnectionOptions {
  readonly join: JoinConfig
  /** Returns the known server URLs, which are tried in addition to the configured one. */
  readonly urls: () => readonly string[]
  /** Returns the node's credentials, or undefined before it has joined. */
  readonly credentials: () => CredentialSet | undefined
  readonly rng: Rng
  readonly log: Logger
}

/** Connects to the servers with failover. The last working server is tried first, then the others in random order. */
export function createRemoteConnection(options: RemoteConnectionOptions): ServerConnection {
  const { join, rng, log } = options
  let follows: string | undefined
  let open: { url: string; credentials: CredentialSet; client: SupervisorClient } | undefined

  function close(): void {
    open?.client.close()
    open = undefined
  }

  function clientOf(url: string): SupervisorClient {
    const credentials = options.credentials()
    if (credentials === undefined) throw new StarlingError('INTERNAL', 'the node has not joined yet')
    if (open?.url !== url || open.credentials !== credentials) {
      close()
      const { serverCaPem, client, revocations = [] } = credentials
      const trusted = { anchors: [serverCaPem], revocations }
      open = { url, credentials, client: createSupervisorClient({ url, client, ...trusted }) }
    }
    return open.client
  }

  /** Tries each server until one succeeds. If all fail, throws the last error. */
  async function withFailover<T>(signal: AbortSignal, act: (url: string) => Promise<T>): Promise<T> {
    const others = [...new Set([...options.urls(), join.server])].filter((url) => url !== follows)
    let last: unknown
    for (const url of [...(follows === undefined ? [] : [follows]), ...shuffled(others, rng)]) {
      try {
        const answer = await act(url)
        follows = url
        return answer
      } catch (error) {
        if (follows === url) follows = undefined
        close()
        last = error
        if (signal.aborted) break
      }
    }
    throw last
  }

  return {
    join: (request, signal) =>
      withFailover(signal, async (url) => {
        const token = await readJoinToken(join)
        if (token === undefined) {
          throw new StarlingError('TOKEN_INVALID', 'a token is required to join the cluster', {
            hint: 'run starling token create on a server, save the token in a file and set tokenFile to its path',
          })
        }
        const anchors = await trustedRootsFor(url, token, { log, signal })
        const revocations = options.credentials()?.revocations ?? []
        using joinClient = createSupervisorClient({ url, anchors, revocations })
        const body = { ...request, token: tokenSecret(token) }
        return await joinClient.call<JoinAnswer>('POST', '/v1/join', { body, signal })
      }),
    renew: (request, signal) =>
      withFailover(signal, (url) =>
        clientOf(url).call<JoinAnswer>('POST', '/v1/renew', { body: request, signal }),
      ),
    watch: ({ seen, applied }, signal) =>
      withFailover(signal, (url) => {
        const query = new URLSearchParams()
        // Omit `seen` after a failover, so that the new server confirms immediately that it works.
        if (seen !== undefined && url === follows) query.set('seen', seen)
        if (applied !== undefined) query.set('applied', applied)
        const options = { signal, timeoutMs: watchTimeoutMs }
        return clientOf(url).call<WatchAnswer>('GET', `/v1/watch?${query}`, options)
      }),
    follows: () => follows,
    close,
  }
}
