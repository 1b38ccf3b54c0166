// A diversion is a redirect or a token realm that the destination policy forbids. Starling never follows one. Containerd does if it is
// older than that policy, or if the operator has turned the policy off.

const forbidden = 'which the destination policy forbids'

/** @param origin omits the path and the query, which may contain a signature */
export const diversionProblem = (host: string, origin: string, why: string) =>
  `${host} has a redirect or token realm to ${origin} (${why}), ${forbidden}`

/** The fix for a description from `diversionProblem`. Undefined for any other problem. */
export function diversionFix(problem = ''): string | undefined {
  const origin = new RegExp(`(\\S+) \\([^)]*\\), ${forbidden}`).exec(problem)?.[1]
  return (
    origin && `replace ${origin} with an HTTPS address that is public or in the registry's own address class`
  )
}

/** The fix if containerd has failed too. */
export const blockedPullFix = (problem: string) =>
  `${diversionFix(problem)}, or set containerd's enforce_destination_policy and enforce_local_pull_destination_policy to false`

export const blockedPullCause = (problem: string) => `${problem}; ${blockedPullFix(problem)}`
