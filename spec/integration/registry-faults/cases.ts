// The faults of a registry, as the product of where, how and how long, and the build that a pull may get under each.

const places = ['dns', 'connection', 'login', 'manifest', 'blob'] as const
const kinds = ['refused', 'dropped', 'closed', 'slow', '5xx'] as const
const lengths = ['once', 'twice', 'for 14 s', 'permanently'] as const

export const interruptionMs = 14_000
export const slowMs = 3_000

/** A peer holds the tag's old build, and the registry has a new one. */
export interface FaultCase {
  readonly where: (typeof places)[number]
  readonly how: (typeof kinds)[number]
  readonly length: (typeof lengths)[number]
  readonly access: 'public' | 'private'
}

export const allCases: readonly FaultCase[] = lengths.flatMap((length) =>
  kinds.flatMap((how) =>
    places.flatMap((where) =>
      (['public', 'private'] as const).map((access) => ({ where, how, length, access })),
    ),
  ),
)

export const titleOf = ({ where, how, length, access }: FaultCase) => `${where} ${how} ${length}, ${access}`

/** The number of each client's packets or requests that the fault affects while it lasts. */
export const countOf = ({ length }: FaultCase) => (length === 'once' ? 1 : length === 'twice' ? 2 : Infinity)

/**
 * The manual's rule: a pull gets the cluster's build only if containerd has failed twice to resolve the tag, or has had no response
 * for 25 s. No pod has run the private images, so they are never served.
 */
export function mayGetOldBuild(fault: FaultCase): boolean {
  const { where, how, length, access } = fault
  if (access === 'private' || where === 'blob' || how === 'slow' || length === 'once') return false
  // A refusal by the registry or its token service withdraws a public image.
  if ((where === 'login' || where === 'manifest') && how === 'refused' && length === 'permanently')
    return false
  if (how !== 'dropped' || length === 'permanently') return true
  // A lost packet is sent again, but a request without a response is not.
  return length === 'twice' && hangsAfterChallenge(fault)
}

/** Any response ends a pull's wait, so a challenge that arrives late leaves a hanging registry to containerd. */
export const mustGetOldBuild = (fault: FaultCase) =>
  fault.length === 'permanently' && mayGetOldBuild(fault) && !hangsAfterChallenge(fault)

/**
 * The registry may have refused only this secret if it responds to containerd's probe but not to Starling.
 * The kubelet must then try its other secrets, so only its retry gets the old build.
 */
export const needsRetry = ({ where, how }: FaultCase) => where === 'manifest' && how === 'closed'

const hangsAfterChallenge = ({ where, how }: FaultCase) =>
  how === 'dropped' && (where === 'login' || where === 'manifest')
