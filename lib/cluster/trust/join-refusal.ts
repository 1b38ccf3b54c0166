import { StarlingError } from '../../base/core/errors.ts'

/** Reasons for which a server rejects a request. Used in metric labels and the audit log. */
export type JoinRefusal =
  | 'malformed'
  | 'token-wrong'
  | 'token-expired'
  | 'token-usage'
  | 'name-taken'
  | 'request-malformed'
  | 'request-key'
  | 'request-signature'
  | 'request-names'
  | 'identity'
  | 'certificate'
  | 'unknown-node'
  | 'revoked'
  | 'rate'
  | 'busy'

/** Whether a server rejected a request because the caller is revoked. */
export function isRevocation(error: unknown): boolean {
  return error instanceof JoinRefusedError && error.reason === 'revoked'
}

/** JOIN_REFUSED with its reason. */
export class JoinRefusedError extends StarlingError {
  override readonly reason: JoinRefusal

  constructor(reason: JoinRefusal, message: string, hint?: string) {
    super('JOIN_REFUSED', message, { hint })
    this.reason = reason
  }
}
