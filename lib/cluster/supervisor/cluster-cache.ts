import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import type { ClusterView } from '../trust/cluster-view.ts'
import { isClosed, revokedNames } from '../trust/revocation-list.ts'
import { readTrustText } from '../trust/text.ts'
import { writePrivateFile } from './private-file.ts'
import { readIfIntact } from './trust-folder.ts'

/** Cluster settings cached on disk so that a node can start without a server. Contains no secrets. */
export interface ClusterCache {
  readonly revision: string
  readonly embeddedRegistry: boolean
  readonly servers: ClusterView['servers']
  readonly revocations: ClusterView['revocations']
  /** Node names that are still revoked. */
  readonly revoked: readonly string[]
  readonly rotation?: ClusterView['rotation'] | undefined
  /** `address:port` of known members, used as bootstrap peers. */
  readonly peers: readonly string[]
}

const cacheFile = 'cluster.json'
const passwordFile = 'node-password'

export const emptyCache: ClusterCache = {
  revision: '',
  embeddedRegistry: false,
  servers: [],
  revocations: [],
  revoked: [],
  peers: [],
}

/** Reads the cache. Returns an empty one if the file is missing or invalid. */
export async function readClusterCache(dataDir: string): Promise<ClusterCache> {
  try {
    const file = join(dataDir, cacheFile)
    const { text } = await readTrustText(file, { what: 'the cluster cache', secret: false })
    const stored = JSON.parse(text) as Partial<ClusterCache>
    const cache = { ...emptyCache, revoked: earlyRevokedNames(stored.revocations ?? []), ...stored }
    const lists = [cache.servers, cache.revocations, cache.peers, cache.revoked]
    return lists.every(Array.isArray) ? cache : emptyCache
  } catch {
    return emptyCache
  }
}

/**
 * Early releases stored no `revoked`. The first one also closed no name, and listed the name of every revocation. So without a closed
 * name, all of them count until a server responds.
 */
function earlyRevokedNames(revocations: ClusterCache['revocations']): string[] {
  const closed = revocations.filter(isClosed)
  return revokedNames(closed.length > 0 ? closed : revocations)
}

/** @throws StarlingError DISK_FULL, TRUST_FILE_INVALID */
export async function writeClusterCache(dataDir: string, cache: ClusterCache): Promise<void> {
  await writePrivateFile(join(dataDir, cacheFile), `${JSON.stringify(cache, null, 1)}\n`)
}

/**
 * Returns the node password, generating it at first start. It proves that this machine owns its node name.
 * @throws StarlingError TRUST_FILE_UNSAFE, TRUST_FILE_INVALID, DISK_FULL
 */
export async function ownPassword(dataDir: string): Promise<string> {
  const file = join(dataDir, passwordFile)
  // The servers know the stored password, so it is replaced only if it is missing or damaged.
  const kept = (await readIfIntact(file, true))?.trim()
  if (kept !== undefined && /^[\x20-\x7e]+$/.test(kept)) return kept
  const password = randomBytes(32).toString('hex')
  await writePrivateFile(file, `${password}\n`)
  return password
}
