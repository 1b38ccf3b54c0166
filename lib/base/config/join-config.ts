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

/** Reports keys that contradict the role or one another, each with the JSON pointer of its value. */
export function reportRoleConflicts(
  config: NodeConfig,
  document: ConfigDocument,
  role: NodeRole | undefined,
  report: (pointer: string, message: string, hint: string) => void,
): void {
  for (const key of ['token', 'tokenFile'] as const) {
    if (document[key] === undefined || document.server !== undefined) continue
    report(`/${key}`, `${key} applies only when server is set`, 'set server, or remove it')
  }
  if (document.token !== undefined && document.tokenFile !== undefined) {
    report('/tokenFile', 'token and tokenFile are mutually exclusive', 'remove one of them')
  }
  if (role === 'agent') {
    for (const key of ['embedded-registry', 'supervisor-metrics'] as const) {
      if (document[key] !== true) continue
      report(`/${key}`, `${key} applies only to starling server`, 'remove it, or run starling server')
    }
  }
  if (document.trust === 'files' && (document.server !== undefined || role === 'server')) {
    report(
      '/trust',
      'servers and the nodes that join them do not use static trust files',
      'remove trust, or remove server and run starling agent',
    )
  }
  const made = posix.join(config.dataDir, joinedTrustFolder)
  const elsewhere = Object.values(config.trust).some((file) => posix.dirname(file) !== made)
  if (typeof document.trust === 'object' && elsewhere && isJoined(document, role)) {
    report('/trust', `certificates that come from the servers are kept in ${made}`, 'remove trust')
  }
}
