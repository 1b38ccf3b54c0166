import { hash } from 'node:crypto'
import { StarlingError } from '../../base/core/errors.ts'
import { oddCharacter } from '../../base/system/lookalikes.ts'

/** The role that a token allows a machine to join with. */
export type TokenUsage = 'node' | 'server'

/** A parsed join token. */
export interface JoinToken {
  /** Hex SHA-256 hash of the pinned root certificate (DER). Undefined if the token has no `K10` prefix. */
  readonly rootHash: string | undefined
  /** Undefined if the token has no `K10` prefix. Servers rely on their own record of the usage. */
  readonly usage: TokenUsage | undefined
  /** Public identifier of the token, used in lists and logs. */
  readonly id: string
  readonly key: string
}

const maxTokenLength = 512
/** The token format of K3s and RKE2. */
const tokenPattern = /^K10([0-9a-f]{64})::(node|server):([a-z0-9]{6,16})\.([A-Za-z0-9]{32,128})$/i
const barePattern = /^([a-z0-9]{6,16})\.([A-Za-z0-9]{32,128})$/

/**
 * Parses `K10<hash>::<usage>:<id>.<key>` or a bare `<id>.<key>`, ignoring surrounding whitespace.
 * @throws StarlingError TOKEN_INVALID; the message never includes the token
 */
export function parseJoinToken(text: string): JoinToken {
  const written = text.trim()
  const full = written.length <= maxTokenLength ? tokenPattern.exec(written) : null
  if (full !== null) {
    const [, rootHash = '', usage = '', id = '', key = ''] = full
    return { rootHash: rootHash.toLowerCase(), usage: usage.toLowerCase() as TokenUsage, id, key }
  }
  const bare = written.length <= maxTokenLength ? barePattern.exec(written) : null
  if (bare === null) {
    const odd = oddCharacter(written)
    throw new StarlingError(
      'TOKEN_INVALID',
      `the token is malformed${odd === undefined ? '' : `: ${odd.message}`}`,
      {
        hint: 'copy the complete line that starling token create printed: K10…::node:….…',
      },
    )
  }
  return { rootHash: undefined, usage: undefined, id: bare[1] ?? '', key: bare[2] ?? '' }
}

/** Serializes a token. This is the inverse of `parseJoinToken`. */
export function formatJoinToken({ rootHash, usage, id, key }: JoinToken): string {
  const secret = tokenSecret({ id, key })
  return rootHash === undefined ? secret : `K10${rootHash}::${usage ?? 'node'}:${secret}`
}

/** Returns the part of the token that is sent to a server after the server has been verified. */
export function tokenSecret({ id, key }: Pick<JoinToken, 'id' | 'key'>): string {
  return `${id}.${key}`
}

/** Parses `<id>.<key>`. Returns undefined if the text is malformed. */
export function readTokenSecret(secret: string): { id: string; key: string } | undefined {
  const [, id = '', key = ''] = secret.length <= maxTokenLength ? (barePattern.exec(secret) ?? []) : []
  return id === '' ? undefined : { id, key }
}

/** Returns the hash with which a token pins a root certificate. */
export function rootHashOf(der: Uint8Array): string {
  return hash('sha256', der, 'hex')
}
