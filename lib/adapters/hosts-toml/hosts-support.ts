import { hasChange } from '../../base/core/versions.ts'

/** The features of hosts.toml that only some versions of containerd have. The others ignore a file that uses one. */
export interface HostsSupport {
  /** The capability `referrers`. */
  readonly referrers: boolean
  /** A file without a `host` table. */
  readonly serverOnly: boolean
  /** See `ignoresEmptyServer`. */
  readonly ignoresEmptyServer?: boolean
}

export function hostsSupportOf(major: number, minor: number, patch = 0): HostsSupport {
  return {
    referrers: hasChange([major, minor, patch], [2, 2, 0]),
    serverOnly: hasChange([major, minor, patch], [2, 0, 0], [1, 7, 32]),
  }
}
