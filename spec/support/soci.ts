import { existsSync } from 'node:fs'
import { fetchPrograms } from './containerd-release.ts'
import { installationFailed, mayFetch, testCache } from './test-cache.ts'

/** The directory of `soci` and `soci-snapshotter-grpc`. */
export const sociDir = testCache('soci')

/** Downloads Debian's SOCI snapshotter once. Returns the reason for skipping its tests, or false. */
export async function skipWithoutSoci(): Promise<string | false> {
  if (!existsSync('/dev/fuse')) return 'needs FUSE'
  if (existsSync(sociDir)) return false
  if (!mayFetch()) return 'SOCI was not fetched'
  return fetchPrograms(['soci-snapshotter'], 'trixie', sociDir).then(
    () => false,
    (error: unknown) => installationFailed(`SOCI can't be fetched: ${error}`),
  )
}
