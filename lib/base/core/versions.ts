/** The oldest version of Starling that can share a cluster with this one. */
export const oldestPeerVersion = '0.15.0'

/** Compares semantic versions. A pre-release precedes its release. */
export function isOlder(version: string, other: string): boolean {
  const sortable = (text: string) => (text.includes('-') ? text.replace('-', 'a') : `${text}b`)
  return sortable(version).localeCompare(sortable(other), 'en', { numeric: true }) < 0
}
