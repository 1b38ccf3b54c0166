import type { PeerConnector } from '../../base/core/cluster.ts'
import type { Credentials } from '../../base/core/credentials.ts'
import { describeError } from '../../base/core/errors.ts'
import { type PeerRpc, rpcProtocols } from '../../base/core/messaging.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Logger, Metrics, Service } from '../../base/core/ports.ts'
import { replaceFile } from '../../base/system/replace-file.ts'
import { TaskQueue } from '../../base/system/task-queue.ts'
import {
  formatRevocations,
  isSigned,
  maxRevocationListSizeBytes,
  mergeRevocations,
  readRevocations,
  type SignedRevocation,
} from './revocation-list.ts'

const timeoutMs = 5_000

export interface RevocationGossipOptions {
  readonly credentials: Credentials
  readonly rpc: PeerRpc
  readonly connector: Pick<PeerConnector, 'connections' | 'onConnection'>
  /** Path of the revocation list. If undefined, received revocations are not stored. */
  readonly file: string | undefined
  /** Called after the file changes, to reload the credentials. */
  readonly changed: () => Promise<void>
  readonly log: Logger
  readonly metrics: Metrics
}

/**
 * Gossips the revocation list to connected peers whenever it changes or a peer connects, so offline nodes catch up when
 * they return. Lists with an entry that the CA has not signed are dropped and counted.
 */
export function createRevocationGossip(options: RevocationGossipOptions): Service {
  const { credentials, rpc, connector, file, log, metrics } = options
  const unsubscribers: (() => void)[] = []
  const received = new TaskQueue()

  const known = (): readonly SignedRevocation[] => (credentials.current().revocations ?? []).filter(isSigned)
  const encoded = (): Uint8Array => Buffer.from(formatRevocations(known()))

  async function sendTo(peer: PeerId): Promise<void> {
    try {
      const answer = { timeoutMs, maxAnswerSizeBytes: 1024 }
      await rpc.request(peer, rpcProtocols.revocations, encoded(), answer)
    } catch (error) {
      log.debug({ peer, error: describeError(error) }, 'failed to send the revocation list to a peer')
    }
  }

  function broadcast(): void {
    const peers = new Set(connector.connections().map(({ peerId }) => peerId))
    for (const peer of peers) void sendTo(peer)
  }

  /** Persists new revocations. The resulting credentials reload forwards them to other peers. */
  async function receive(from: PeerId, frame: Uint8Array): Promise<void> {
    const { serverCaPem } = credentials.current()
    let theirs: readonly SignedRevocation[]
    try {
      if (frame.length > maxRevocationListSizeBytes)
        throw new Error(`the list is too large (${frame.length} bytes)`)
      theirs = readRevocations(Buffer.from(frame).toString('utf8'), serverCaPem, `from ${from}`)
    } catch (error) {
      metrics.count('starling_revocation_lists_total', { outcome: 'refused' })
      log.warn({ peer: from, reason: describeError(error) }, 'refused a revocation list from a peer')
      return
    }
    const ours = known()
    const merged = mergeRevocations(ours, theirs)
    metrics.count('starling_revocation_lists_total', {
      outcome: merged.length === ours.length ? 'known' : 'taken',
    })
    if (merged.length === ours.length || file === undefined) return
    try {
      await replaceFile(file, formatRevocations(merged))
      await options.changed()
    } catch (error) {
      log.error({ file, error: describeError(error) }, 'failed to save the revocation list')
    }
  }

  let lastSent = ''
  return {
    async start() {
      lastSent = formatRevocations(known())
      rpc.handle(rpcProtocols.revocations, (from, frame) => {
        void received.run(() => receive(from, frame))
        return []
      })
      unsubscribers.push(
        credentials.subscribe(() => {
          const now = formatRevocations(known())
          if (now === lastSent) return
          lastSent = now
          broadcast()
        }),
        connector.onConnection((peerId, state) => {
          if (state === 'open' && known().length > 0) void sendTo(peerId)
        }),
      )
    },
    async stop() {
      for (const end of unsubscribers.splice(0)) end()
      await received.settled()
    },
  }
}
