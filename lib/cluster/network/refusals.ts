import type { Clock, Logger, Metrics } from '../../base/core/ports.ts'
import { ThrottledLog } from '../../base/system/throttled-log.ts'
import { ConnectionFailures } from './connection-failures.ts'

/** The step that rejected a p2p connection: the connection limits or one of the three authentication gates. */
export type Gate = 'limit' | 'psk' | 'tls' | 'certificate'

const messages: Readonly<Record<Gate, string>> = {
  limit: 'p2p connection refused: connection limit reached',
  psk: 'p2p connection refused: the PSK handshake failed',
  tls: 'p2p connection refused: the TLS handshake failed',
  certificate: 'p2p connection refused: no valid cluster certificate',
}

/** Connections closed without data are routine membership probes, so they are counted but not logged. */
const unlogged: ReadonlySet<string> = new Set(['empty'])

/** Counts and logs rejected connections with the failed step, the reason and the remote address. */
export class Refusals {
  readonly #metrics: Metrics
  readonly #log: ThrottledLog
  readonly connectionFailures: ConnectionFailures

  constructor(options: {
    logger: Logger
    metrics: Metrics
    clock: Clock
    connectionFailures?: ConnectionFailures | undefined
  }) {
    this.#metrics = options.metrics
    this.#log = new ThrottledLog(options.logger, options.clock)
    this.connectionFailures = options.connectionFailures ?? new ConnectionFailures(options.clock)
  }

  /** Records a rejection. `reason` is a metric label and must come from a fixed set; `detail` is free text. */
  refuse(
    gate: Gate,
    reason: string,
    fields: { remote: string; direction: 'inbound' | 'outbound'; detail?: string; peerReason?: string },
  ): void {
    const { direction, remote: address, detail = '', peerReason } = fields
    this.#metrics.count('starling_p2p_refused_total', { gate, reason, direction })
    if (unlogged.has(reason)) return
    if (gate !== 'limit')
      this.connectionFailures.note({ address, direction, gate, reason, detail, peerReason })
    this.#log.warn(`${gate} ${reason} ${direction}`, messages[gate], () => ({ gate, reason, ...fields }))
  }
}
