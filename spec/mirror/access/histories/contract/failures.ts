// A pull that fails on both nodes must report the same kind of error, and cost the registry at most three times as much.
// Starling's own requests are anonymous and do not count, but it may start only one probe. That looks for a manifest and then a blob.

import type { Violation } from './oracle.ts'
import type { PullCost } from './upstreams.ts'

export interface Failure extends PullCost {
  readonly message: string
}

/** CRI's error is text, and may name several possible causes. */
const kinds = [
  /not found/i,
  /not authorized|access denied|: 40[13] |failed to authorize/,
  /: 429 |: 5\d\d /,
  /failed to do request|unavailable,/,
]

/**
 * @param failures that of the control, and then that of the node with Starling
 * @param hidesCause containerd may report only its first host's error, because the failure follows the resolution, or because no
 *   second entry can name the cause
 */
export function compareFailures(
  [control, own]: readonly Failure[],
  hidesCause: boolean,
): Violation | undefined {
  if (control === undefined || own === undefined) return undefined
  const isCostly =
    own.logins > 3 * control.logins ||
    own.requests > 3 * control.requests ||
    own.probeRequests > 2 * control.requests
  const isSame = hidesCause || kinds.every((kind) => !kind.test(control.message) || kind.test(own.message))
  if (isCostly || !isSame) console.error({ control, own })
  return isCostly ? 'costly-failure' : isSame ? undefined : 'wrong-error'
}
