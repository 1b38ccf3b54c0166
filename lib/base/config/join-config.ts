import { posix } from 'node:path'
import type { NodeConfig } from '../core/config.ts'
import type { ConfigDocument } from './config-document.ts'
import { joinedTrustFolder } from './trust-files.ts'

/** The role that a configuration is validated for. */
export type NodeRole = 'agent' | 'server'

/**
 * Whether the node gets its certificates from a server or is one. Without a known role, a server-only key implies a
 * server.
 */
export function isJoined(document: ConfigDocument, role: NodeRole | undefined): boolean {
  if (document.trust === 'files') return false
  const isServerFile = document['embedded-registry'] === true || document['supervisor-metrics'] === true
  return role === 'server' || document.server !== undefined || isServerFile
}

/** Keys that are valid alone, but not together. */
export interface Conflict {
  /** JSON pointer of the value at fault. */
  readonly pointer: string
  readonly message: string
  readonly hint: string
}

/** Finds keys that contradict the role or one another. */
export function findRoleConflicts(
  config: NodeConfig,
  document: ConfigDocument,
  role: NodeRole | undefined,
): Conflict[] {
  const found: Conflict[] = []
  const add = (pointer: string, message: string, hint: string) => found.push({ pointer, message, hint })
  for (const key of ['token', 'tokenFile'] as const) {
    if (document[key] === undefined || document.server !== undefined) continue
    add(`/${key}`, `${key} applies only when server is set`, 'set server, or remove it')
  }
  if (document.token !== undefined && document.tokenFile !== undefined) {
    add('/tokenFile', 'token and tokenFile are mutually exclusive', 'remove one of them')
  }
  if (role === 'agent') {
    for (const key of ['embedded-registry', 'supervisor-metrics'] as const) {
      if (document[key] !== true) continue
      add(`/${key}`, `${key} applies only to starling server`, 'remove it, or run starling server')
    }
  }
  if (document.trust === 'files' && (document.server !== undefined || role === 'server')) {
    add(
      '/trust',
      'servers and the nodes that join them do not use static trust files',
      'remove trust, or remove server and run starling agent',
    )
  }
  const made = posix.join(config.dataDir, joinedTrustFolder)
  const elsewhere = Object.values(config.trust).some((file) => posix.dirname(file) !== made)
  if (typeof document.trust === 'object' && elsewhere && isJoined(document, role)) {
    add('/trust', `certificates that come from the servers are kept in ${made}`, 'remove trust')
  }
  return found
}
