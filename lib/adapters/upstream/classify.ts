// The only place that interprets the responses of a registry's hosts. It performs no I/O.

import type { FailureKind } from './connections.ts'

export interface HostStatus {
  /** The HTTP status, or the error code if there was no response. A login page in place of the content counts as 401. */
  readonly status: number | string
  /** Set if there was no response. */
  readonly failure?: FailureKind
  /** The status is 404, but no registry is behind the host, as with an ingress that has lost its route. */
  readonly isUnrouted?: boolean
}

export type Outcome = 'served' | 'refused' | 'missing' | 'outage'

/**
 * `down`: any client would fail. `rate-limit`: the registry is up, and a pod can provoke its response. `obstructed`: the cause may be
 * Starling's own proxy, CAs, timeout or destination policy.
 */
export type OutageCause = 'down' | 'rate-limit' | 'obstructed'

/** A registry's own statement that it lacks an image, requires credentials for it, or serves it to no client. */
export type Denial = 'deleted' | 'refused' | 'blocked'

/** The statuses of such statements. Harbor blocks a vulnerable image with 412, and 451 has legal reasons. */
export const denials: Readonly<Partial<Record<number | string, Denial>>> = {
  401: 'refused',
  403: 'refused',
  404: 'deleted',
  410: 'deleted',
  412: 'blocked',
  451: 'blocked',
}

export type Classification<T> =
  /** `by` is the response that decides. */
  | { readonly outcome: Exclude<Outcome, 'outage'>; readonly by: T }
  | { readonly outcome: 'outage'; readonly by: T | undefined; readonly cause: OutageCause }

export const isRateLimit = (status: number | string) => status === 420 || status === 429 || status === 509
/** A proxy's or a network's demand for a login, and complaints about the client's connection. */
const obstructions: readonly unknown[] = [407, 421, 425, 505, 511]

/**
 * A status is a refusal unless it is known to mean something else, because policies use many: Harbor blocks a vulnerable image with
 * 412, and nginx rejects a client without a certificate with 400.
 */
export function outcomeOf({ status, isUnrouted }: HostStatus): Outcome {
  if (typeof status === 'string' || isUnrouted) return 'outage'
  if (status === 200) return 'served'
  if (status === 404 || status === 410) return 'missing'
  const isFailure = status === 408 || (status >= 500 && status < 600)
  return isFailure || isRateLimit(status) || obstructions.includes(status) ? 'outage' : 'refused'
}

/**
 * Classifies the responses of the hosts that containerd would try. Registries hide private images behind 404, so a failing host
 * outweighs another host's 404 only if it is the image's source. It never outweighs a refusal.
 */
export function classify<T extends HostStatus>(
  responses: readonly T[],
  isSource: (response: T) => boolean = () => false,
): Classification<T> {
  const { served, refused, missing, outage = [] } = Object.groupBy(responses, outcomeOf)
  if (served?.[0]) return { outcome: 'served', by: served[0] }
  if (refused?.[0]) return { outcome: 'refused', by: refused[0] }
  const source = outage.find(isSource)
  if (missing?.[0] && source === undefined) return { outcome: 'missing', by: missing[0] }
  return { outcome: 'outage', by: source ?? outage[0], cause: causeOf(outage) }
}

function causeOf(failures: readonly HostStatus[]): OutageCause {
  if (failures.some(({ status }) => isRateLimit(status))) return 'rate-limit'
  const isObstructed = ({ status, failure }: HostStatus) =>
    failure === 'tls' || failure === 'proxy' || failure === 'diverted' || obstructions.includes(status)
  return failures.length === 0 || failures.some(isObstructed) ? 'obstructed' : 'down'
}
