import type { Endpoint } from './peer.ts'

/** The facts that determine the order of a peer's addresses. */
export interface Reach {
  /** This node's addresses, which show the IP families that it supports. */
  readonly own: readonly Endpoint[]
  /** Whether an endpoint is one of this node's own. */
  readonly isOwn?: (endpoint: Endpoint) => boolean
  /** The IP address at which the peer was last reached. */
  readonly metAt?: string | undefined
}

/**
 * Orders a peer's addresses: the one that last worked, then those of a family that this node has. It omits this node's
 * own addresses, because in VirtualBox and some clouds every machine has the same first address.
 */
export function endpointsToTry(told: readonly Endpoint[], reach: Reach): readonly Endpoint[] {
  const { own, isOwn = () => false, metAt } = reach
  const others = told.some(isOwn) ? told.filter((endpoint) => !isOwn(endpoint)) : told
  if (others.length < 2) return others
  const families = new Set(own.map(({ host }) => host.includes(':')))
  const rank = ({ host }: Endpoint): number => (host === metAt ? 0 : families.has(host.includes(':')) ? 1 : 2)
  return [...others].sort((a, b) => rank(a) - rank(b))
}
