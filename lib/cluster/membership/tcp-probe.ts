import { StarlingError, systemErrorCode } from '../../base/core/errors.ts'
import { type PeerRpc, rpcProtocols } from '../../base/core/messaging.ts'
import type { Endpoint } from '../../base/core/peer.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock } from '../../base/core/ports.ts'
import { connectError } from '../../base/system/socket-probes.ts'
import type { TcpProbeResult } from './machine/events.ts'

/**
 * Delay between an accepted TCP connection and a libp2p dial, during which a late ack can make the dial unnecessary.
 */
const dialAfterMs = 300
/** How long to wait for a response on an existing connection before also testing the port. */
const headStartMs = 250
const maxEndpoints = 4
/** Maximum total size of the responses to one probe. */
export const maxProbeAnswerSizeBytes = 8192

export interface TcpProbeOutcome {
  readonly result: TcpProbeResult
  readonly answers: readonly Uint8Array[]
}

export interface TcpProbeTarget {
  readonly peerId: PeerId
  readonly endpoints: readonly Endpoint[]
  /** The port of the registry API at the same addresses, or 0. */
  readonly registryPort: number
  readonly body: Uint8Array
  /** Timeout for the TCP connection. */
  readonly timeoutMs: number
  /** Timeout for the response of the peer's process. */
  readonly answerTimeoutMs: number
  readonly isConnected: boolean
  /** Evaluated after the request, because the handshake may deliver a renewed certificate. */
  readonly isAttested: () => boolean
  readonly isSelfRevoked: () => boolean
  /**
   * Whether the probe may open a connection. A handshake costs both ends 6 ms of CPU, so unlimited dials would worsen
   * the overload that delays acks.
   */
  readonly mayDial: () => boolean
}

/**
 * Probes the process over libp2p and its kernel with a plain TCP connection. This distinguishes an exited process
 * (refused), an unreachable host (silent) and a stalled process (accepted without a response). Calls `report` once, or
 * twice if the response follows `accepted`.
 */
export async function probeOverTcp(
  parts: { rpc: PeerRpc; clock: Clock },
  target: TcpProbeTarget,
  report: (outcome: TcpProbeOutcome) => void,
): Promise<void> {
  const { rpc, clock } = parts
  const { peerId, body, timeoutMs, answerTimeoutMs } = target
  const startedMs = clock.monotonicMs()
  const sinceMs = () => clock.monotonicMs() - startedMs
  const ask = async (): Promise<TcpProbeRequest> => {
    const options = {
      timeoutMs: Math.max(50, answerTimeoutMs - sinceMs()),
      maxAnswerSizeBytes: maxProbeAnswerSizeBytes,
    }
    try {
      return { ok: true, answers: await rpc.request(peerId, rpcProtocols.probe, body, options) }
    } catch (error) {
      return { ok: false, error, tookMs: sinceMs() }
    }
  }
  const asked = target.isConnected ? ask() : undefined
  const early = await (asked && Promise.race([asked, delay(Math.min(headStartMs, timeoutMs / 2))]))
  if (early?.ok) return report({ result: 'answered', answers: early.answers })
  const port = reachProcess(target, Math.max(50, timeoutMs - sinceMs()), clock)
  const answered = asked?.then<PortState | TcpProbeRequest>((outcome) => (outcome.ok ? outcome : port))
  const first: PortState | TcpProbeRequest = await Promise.race([answered ?? port, port])
  if (typeof first !== 'string') return report({ result: 'answered', answers: first.ok ? first.answers : [] })
  report({ result: first, answers: [] })
  if (first !== 'accepted') return
  if (asked === undefined) await delay(dialAfterMs)
  const outcome = await (asked ?? (target.mayDial() ? ask() : undefined))
  if (outcome?.ok) report({ result: 'answered', answers: outcome.answers })
  else if (outcome !== undefined && provesAlive(outcome.error) && outcome.tookMs < 0.9 * answerTimeoutMs) {
    // Peers close every connection from a revoked node. After a PSK rotation, that looks the same as load shedding.
    if (target.isAttested() && !target.isSelfRevoked()) report({ result: 'answered', answers: [] })
  }
}

/**
 * A process that closes a connection is running, even if overloaded. A certificate rejection does not count as a sign
 * of life.
 */
function provesAlive(error: unknown): boolean {
  return !(error instanceof StarlingError && error.code === 'ATTESTATION_REFUSED')
}

type PortState = 'accepted' | 'refused' | 'silent'

type TcpProbeRequest =
  | { readonly ok: true; readonly answers: readonly Uint8Array[] }
  | { readonly ok: false; readonly error: unknown; readonly tookMs: number }

/**
 * A reload closes the peer port for a moment, but not the registry port. Such a node counts as silent, so that it has the
 * usual time to refute a suspicion. A firewall in front of the registry port delays a refusal by about two round trips.
 */
async function reachProcess(target: TcpProbeTarget, timeoutMs: number, clock: Clock): Promise<PortState> {
  const startedMs = clock.monotonicMs()
  const state = await reachAny(target.endpoints, timeoutMs)
  if (state !== 'refused' || target.registryPort === 0) return state
  const endpoints = target.endpoints.map(({ host }) => ({ host, port: target.registryPort }))
  const registry = await reachAny(endpoints, Math.max(50, 2 * (clock.monotonicMs() - startedMs)))
  return registry === 'accepted' ? 'silent' : state
}

/** Returns the best result among the addresses: accepted, then refused, then silent. */
async function reachAny(endpoints: readonly Endpoint[], timeoutMs: number): Promise<PortState> {
  const results = await Promise.all(
    endpoints.slice(0, maxEndpoints).map((endpoint) => reach(endpoint, timeoutMs)),
  )
  if (results.includes('accepted')) return 'accepted'
  return results.includes('refused') ? 'refused' : 'silent'
}

async function reach({ host, port }: Endpoint, timeoutMs: number): Promise<PortState> {
  const error = await connectError({ host, port }, timeoutMs)
  if (error === undefined) return 'accepted'
  return systemErrorCode(error) === 'ECONNREFUSED' ? 'refused' : 'silent'
}

function delay(durationMs: number): Promise<undefined> {
  return new Promise((resolve) => {
    setTimeout(resolve, durationMs, undefined)
  })
}
