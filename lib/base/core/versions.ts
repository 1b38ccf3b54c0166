/** The oldest version of Starling that can share a cluster with this one. */
export const oldestPeerVersion = '0.16.0'

/** Compares semantic versions. A pre-release precedes its release. */
export function isOlder(version: string, other: string): boolean {
  const sortable = (text: string) => (text.includes('-') ? text.replace('-', 'a') : `${text}b`)
  return sortable(version).localeCompare(sortable(other), 'en', { numeric: true }) < 0
}

export type ContainerdRelease = readonly [major: number, minor: number, patch?: number]

/** Parses the first version in a text, such as `v2.1.9+unknown`. */
export const parseRelease = (text: string) =>
  /\d+\.\d+(?:\.\d+)?/.exec(text)?.[0].split('.').map(Number) as ContainerdRelease | undefined

/**
 * Whether a version of containerd includes a change.
 * @param since the release from which all later ones include it
 * @param backports the first release with it in each older series
 */
export function hasChange(
  [major, minor, patch = 0]: ContainerdRelease,
  since: Required<ContainerdRelease>,
  ...backports: Required<ContainerdRelease>[]
): boolean {
  if ((major - since[0] || minor - since[1] || patch - since[2]) >= 0) return true
  return backports.some((first) => major === first[0] && minor === first[1] && patch >= first[2])
}
