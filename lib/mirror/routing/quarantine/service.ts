import type { PeerConnector } from '../../../base/core/cluster.ts'
import { describeError, StarlingError } from '../../../base/core/errors.ts'
import type { CorruptionEvidence } from '../../../base/core/lookup.ts'
import { type PeerRpc, rpcProtocols } from '../../../base/core/messaging.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import type { Service } from '../../../base/core/ports.ts'
import { type Accusation, Accusations, type AccusationsOptions } from './accusations.ts'
import { describeEvidence } from './evidence.ts'
import { quarantineFile } from './file.ts'
import { QuarantineList, type QuarantineRecord } from './list.ts'
import { decodeNotice, encodeNotice, type QuarantineNotice } from './notice.ts'

export interface QuarantineOptions extends AccusationsOptions {
  readonly dataDir: string
  /** How long a first quarantine is. */
  readonly lengthMs: () => number
  readonly rpc: PeerRpc
  readonly connector: Pick<PeerConnector, 'onConnection'>
  /** Called when a peer enters or leaves quarantine. */
  readonly changed: (peerId: PeerId, state: 'in' | 'out') => void
}

/**
 * Excludes peers that this node has itself caught sending corrupt data. Reports from other nodes never count. A
 * quarantine survives restarts, and lasts until it expires or an operator ends it.
 */
export interface QuarantineService extends Service {
  has(peerId: PeerId): boolean
  /** The number of quarantined peers. */
  size(): number
  markCorrupt(peerId: PeerId, wrong: CorruptionEvidence): void
  /** `nameOrId`: a name or a PeerId. @throws StarlingError NOT_FOUND, USAGE where several have the name */
  release(nameOrId: string): QuarantineRecord
  current(): readonly QuarantineRecord[]
  /** The peers that report having quarantined this node. */
  accusations(): readonly Accusation[]
}

const noticeTimeoutMs = 5000
/** The retry interval for undelivered notices. */
const retryMs = 30_000
const maxTimerMs = 3_600_000
const maxNoticeSizeBytes = 1024

export function createQuarantine(options: QuarantineOptions): QuarantineService {
  const { clock, log, metrics, rpc, nameOf } = options
  const list = new QuarantineList()
  const file = quarantineFile(options.dataDir, log)
  const accusations = new Accusations(options)
  /** Peers to be notified of their state, and those whose notice is under way. */
  const pendingNotices = new Set<PeerId>()
  const notifyScheduled = new Set<PeerId>()
  const ends: (() => void)[] = []
  /** The names of the quarantined peers, as last reported in the metrics. */
  let inside = new Map<PeerId, string>()
  let stopped = false
  let expiry: NodeJS.Timeout | undefined
  let retry: NodeJS.Timeout | undefined

  const now = (): number => clock.wallMs()
  const save = (): void => {
    const records = list.records()
    void file.save(() => records)
  }

  function noticeFor(peerId: PeerId): QuarantineNotice {
    const record = list.current(now()).find((one) => one.peerId === peerId)
    if (record === undefined) return { kind: 'released' }
    const { digest, evidence, untilMs } = record
    return { kind: 'quarantined', digest, evidence, lengthMs: untilMs - now() }
  }

  /** Sends a peer its current state. Notices are sent one at a time, so the last one received is accurate. */
  async function notify(peerId: PeerId): Promise<void> {
    pendingNotices.add(peerId)
    if (notifyScheduled.has(peerId)) return
    notifyScheduled.add(peerId)
    const answer = { timeoutMs: noticeTimeoutMs, maxAnswerSizeBytes: maxNoticeSizeBytes }
    try {
      // A notice requested meanwhile has a new reason: another state, or a new connection.
      while (pendingNotices.delete(peerId)) {
        try {
          await rpc.request(peerId, rpcProtocols.quarantine, encodeNotice(noticeFor(peerId)), answer)
        } catch (error) {
          if (pendingNotices.has(peerId)) continue
          pendingNotices.add(peerId)
          const fields = { peer: nameOf(peerId), peerId, error: describeError(error) }
          log.debug(fields, 'could not send a quarantine notice to a peer')
          break
        }
      }
    } finally {
      notifyScheduled.delete(peerId)
    }
  }

  /** Updates the gauges and the expiry timer, and reports the peers that have left quarantine. */
  function follow(): void {
    const current = list.current(now())
    const next = new Map(current.map(({ peerId, name }) => [peerId, name]))
    for (const [peerId, peer] of inside) {
      if (next.has(peerId)) continue
      pendingNotices.delete(peerId)
      metrics.set('starling_quarantined_peer', 0, { peer })
      options.changed(peerId, 'out')
    }
    for (const peer of next.values()) metrics.set('starling_quarantined_peer', 1, { peer })
    inside = next
    metrics.set('starling_quarantined_peers', current.length)
    metrics.set('starling_quarantined_by_peers', accusations.current().length)
    clearTimeout(expiry)
    const leftMs = Math.min(...current.map(({ untilMs }) => untilMs - now()))
    const waitMs = Math.max(100, Math.min(leftMs, maxTimerMs))
    expiry = current.length === 0 ? undefined : setTimeout(expire, waitMs).unref()
  }

  function expire(): void {
    const at = now()
    for (const { peerId, name, untilMs } of list.records()) {
      if (!inside.has(peerId) || at < untilMs) continue
      metrics.count('starling_quarantine_releases_total', { by: 'time' })
      log.warn({ peer: name, peerId }, 'the quarantine of a peer has expired')
    }
    follow()
  }

  function find(nameOrId: string): QuarantineRecord {
    const found = list.current(now()).filter(({ peerId, name }) => peerId === nameOrId || name === nameOrId)
    const [first, second] = found
    if (first === undefined)
      throw new StarlingError('NOT_FOUND', `${nameOrId} is not in quarantine on this node`)
    if (second === undefined) return first
    throw new StarlingError('USAGE', `${found.length} peers in quarantine are called ${nameOrId}`, {
      hint: `name one by its PeerId: ${found.map(({ peerId }) => peerId).join(', ')}`,
    })
  }

  return {
    has: (peerId) => list.has(peerId, now()),
    size: () => inside.size,
    markCorrupt(peerId, wrong) {
      const record = list.add({ peerId, name: nameOf(peerId) }, wrong, now(), options.lengthMs())
      // A stopped service can still receive reports, but its successor owns the file.
      if (record === undefined || stopped) return
      const { name, untilMs, times } = record
      const until = new Date(untilMs).toISOString()
      const reason = describeEvidence(wrong.evidence)
      log.error(
        { peer: name, peerId, digest: wrong.digest, reason, until, times },
        'a peer sent corrupt data and is in quarantine',
      )
      metrics.count('starling_quarantines_total', { evidence: wrong.evidence })
      options.changed(peerId, 'in')
      follow()
      save()
      void notify(peerId)
    },
    release(nameOrId) {
      const { peerId } = find(nameOrId)
      const record = list.release(peerId, now()) as QuarantineRecord
      metrics.count('starling_quarantine_releases_total', { by: 'operator' })
      log.warn({ peer: record.name, peerId }, 'an operator has released a peer from quarantine')
      follow()
      save()
      void notify(peerId)
      return record
    },
    current: () => list.current(now()),
    accusations: () => accusations.current(),
    async start() {
      list.restore((await file.load()) ?? [], now())
      follow()
      for (const { peerId } of list.current(now())) pendingNotices.add(peerId)
      rpc.handle(rpcProtocols.quarantine, (from, frame) => {
        accusations.take(from, decodeNotice(frame))
        metrics.set('starling_quarantined_by_peers', accusations.current().length)
        return []
      })
      ends.push(
        options.connector.onConnection((peerId, state) => {
          // The peer may have restarted, and notices are not persisted.
          if (state === 'open' && (pendingNotices.has(peerId) || list.has(peerId, now()))) void notify(peerId)
        }),
      )
      retry = setInterval(() => {
        for (const peerId of pendingNotices) if (list.has(peerId, now())) void notify(peerId)
        metrics.set('starling_quarantined_by_peers', accusations.current().length)
      }, retryMs).unref()
    },
    async stop() {
      stopped = true
      for (const end of ends.splice(0)) end()
      clearInterval(retry)
      clearTimeout(expiry)
      await file.settled()
    },
  }
}
