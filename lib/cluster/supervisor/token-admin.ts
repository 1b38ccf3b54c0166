import { StarlingError } from '../../base/core/errors.ts'
import { fieldsOf } from '../../base/core/is-object.ts'
import type { AdminActions } from '../../base/core/ops-view.ts'
import type { Clock, Logger } from '../../base/core/ports.ts'
import { joinedNameOf, maxTokens, withoutToken, withToken } from '../trust/cluster-changes.ts'
import type { Acknowledgement } from './api.ts'
import type { ClusterStore } from './cluster-store.ts'
import { makeToken } from './first-state.ts'
import { closedSinceMs, withReleasedName } from './revoke.ts'

const maxTtlMs = 3650 * 86_400_000
const maxDescriptionLength = 200

export interface TokenRow {
  readonly id: string
  readonly usage: string
  readonly description: string
  readonly createdAt: string
  /** Null if the token never expires. */
  readonly expiresAt: string | null
  readonly state: 'good' | 'expired' | 'deleted'
}

export interface NodeRow {
  readonly name: string
  readonly role: string
  readonly peerId: string
  readonly p2p: readonly string[]
  /** Time of the node's last acknowledgement, or null if there was none since this server started. */
  readonly heardAt: string | null
  /** Time of revocation, or null if the node is not revoked. */
  readonly revokedAt: string | null
}

/** Server-side handlers for `starling token` and `starling node`. */
export function createTokenAdmin(options: {
  readonly store: ClusterStore
  readonly acknowledged: () => Readonly<Record<string, Acknowledgement>>
  readonly clock: Clock
  readonly log: Logger
}): AdminActions {
  const { store, acknowledged, clock, log } = options
  const iso = (ms: number) => new Date(ms).toISOString()

  return {
    'token-create': async (body) => {
      const { usage = 'node', description = '', ttlMs = null } = fieldsOf(body)
      if (usage !== 'node' && usage !== 'server') throw usageError('the token usage must be node or server')
      if (typeof description !== 'string' || description.length > maxDescriptionLength) {
        throw usageError(`the description must be at most ${maxDescriptionLength} characters long`)
      }
      const lasts = typeof ttlMs === 'number' && ttlMs > 0 && ttlMs <= maxTtlMs
      if (ttlMs !== null && !lasts)
        throw usageError('the token TTL must be greater than zero and at most ten years')
      const nowMs = clock.wallMs()
      const expiresMs = ttlMs === null ? undefined : nowMs + Number(ttlMs)
      const { id, entry, text } = await makeToken(store.current(), { usage, description, expiresMs }, nowMs)
      await store.update((state) => {
        const next = withToken(state, id, entry, nowMs)
        if (Object.keys(next.tokens).length > maxTokens) {
          throw usageError(`the limit of ${maxTokens} tokens has been reached`)
        }
        return next
      })
      log.info({ audit: 'token-created', tokenId: id, usage, expiresMs }, 'audit: a token was created')
      return { id, usage, token: text, expiresAt: expiresMs === undefined ? null : iso(expiresMs) }
    },
    'token-list': async () =>
      Object.entries(store.current().tokens)
        .map(([id, { usage, description, createdMs, expiresMs, secret }]): TokenRow => {
          const expired = expiresMs !== undefined && clock.wallMs() >= expiresMs
          return {
            id,
            usage,
            description,
            createdAt: iso(createdMs),
            expiresAt: expiresMs === undefined ? null : iso(expiresMs),
            state: secret === undefined ? 'deleted' : expired ? 'expired' : 'good',
          }
        })
        .sort((a, b) => (a.createdAt < b.createdAt ? -1 : 1)),
    'token-delete': async (body) => {
      const { id } = fieldsOf(body)
      await store.update((state) => {
        const next = withoutToken(state, String(id))
        if (next === undefined) throw notFound(`there is no token ${shown(id)}`)
        return next
      })
      log.info({ audit: 'token-deleted', tokenId: id }, 'audit: a token was deleted')
      return { id }
    },
    'node-list': async () =>
      Object.entries(store.current().nodes)
        .filter(([, { free }]) => !free)
        .map(([name, { role, peerId, p2p }]): NodeRow => {
          const heardMs = acknowledged()[name]?.heardMs
          const revokedMs = closedSinceMs(store.current(), name)
          const time = (ms: number | undefined) => (ms === undefined ? null : iso(ms))
          return { name, role, peerId, p2p, heardAt: time(heardMs), revokedAt: time(revokedMs) }
        })
        .sort((a, b) => (a.name < b.name ? -1 : 1)),
    'node-forget': async (body) => {
      const name = joinedNameOf(store.current(), String(fieldsOf(body).name))
      await store.update((state) => {
        const next = withReleasedName(state, name, { nowMs: clock.wallMs(), by: store.name })
        if (next === undefined) throw notFound(`no node named ${shown(name)} has joined`)
        return next
      })
      log.info({ audit: 'name-freed', node: name }, 'audit: released a node name')
      return { name }
    },
  }
}

function shown(value: unknown): string {
  return JSON.stringify(String(value).slice(0, 100))
}

function usageError(message: string): StarlingError {
  return new StarlingError('USAGE', message)
}

function notFound(message: string): StarlingError {
  return new StarlingError('NOT_FOUND', message)
}
