import type { Connection } from '@libp2p/interface'
import { rpcProtocols } from '../../base/core/messaging.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { ConnectionTable } from './connection-table.ts'
import { idleStreams } from './stream-pool.ts'

const busyProtocols = new Set<string>(Object.values(rpcProtocols))

/**
 * Closes idle duplicate connections, keeping the newest one per peer. Only the node with the smaller PeerId does this,
 * so the two sides cannot each close a different connection.
 */
export function closeDuplicates(table: ConnectionTable, self: PeerId): void {
  for (const peerId of table.peers()) {
    if (self > peerId) continue
    for (const connection of table.of(peerId).slice(0, -1)) {
      if (isBusy(connection)) continue
      connection.close().catch((error: unknown) => {
        connection.abort(error instanceof Error ? error : new Error(String(error)))
      })
    }
  }
}

function isBusy(connection: Connection): boolean {
  return connection.streams.some((stream) => busyProtocols.has(stream.protocol) && !idleStreams.has(stream))
}
