import { StarlingError } from '../../base/core/errors.ts'
import type { Gate } from './refusals.ts'

/**
 * A connection to the p2p port failed authentication. The code is ATTESTATION_REFUSED if either side rejected the
 * other's certificate, otherwise PEER_UNREACHABLE. `reason` is safe to use as a metric label.
 */
export class GateError extends StarlingError {
  readonly gate: Gate
  override readonly reason: string

  constructor(gate: Gate, reason: string, message: string, cause?: unknown) {
    const isRefused = gate === 'certificate' && reason !== unexpectedPeer
    super(isRefused ? 'ATTESTATION_REFUSED' : 'PEER_UNREACHABLE', message, { cause })
    this.gate = gate
    this.reason = reason
  }
}

/** Failure reason: the dialed address belongs to a different cluster member than expected. */
export const unexpectedPeer = 'unexpected'

/** The peer rejected this node's certificate. `peerReason` comes from the peer, so do not use it as a metric label. */
export class RefusedByPeerError extends GateError {
  readonly peerReason: string

  constructor(peerReason: string) {
    super('certificate', 'refused-by-peer', `the peer rejected this node's certificate: ${peerReason}`)
    this.peerReason = peerReason
  }
}
