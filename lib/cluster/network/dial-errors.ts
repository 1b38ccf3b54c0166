import { describeError, StarlingError } from '../../base/core/errors.ts'

/**
 * Whether a dial reached this node itself, which is normal because bootstrap lists include every node. libp2p has no
 * dedicated error code for this case.
 */
export function isOwnAddressError(error: unknown): boolean {
  return causes(error).some((cause) => cause.message.includes('Can not dial self'))
}

/** Maps a dial failure to ATTESTATION_REFUSED if either side rejected a certificate, otherwise to PEER_UNREACHABLE. */
export function toDialError(error: unknown, target: string): StarlingError {
  const all = causes(error)
  const refused = all.find((cause) => cause instanceof StarlingError && cause.code === 'ATTESTATION_REFUSED')
  if (refused !== undefined) {
    return new StarlingError('ATTESTATION_REFUSED', `${target}: ${refused.message}`, { cause: error })
  }
  const reasons = [...new Set(all.map((cause) => describeError(cause)))]
  return new StarlingError('PEER_UNREACHABLE', `${target} cannot be reached: ${reasons.join(', ')}`, {
    cause: error,
  })
}

function causes(error: unknown): readonly Error[] {
  if (error instanceof AggregateError) return error.errors.flatMap(causes)
  return [error instanceof Error ? error : new Error(String(error))]
}
