// The gate tests each feature once. A file that imports this module has further repetitions, which run with `--release` or by its name.

import { type ContainerdRelease, containerdReleases } from './containerd-release.ts'

/** The runner sets this variable for the gate. */
export const gateVariable = 'STARLING_TESTS_GATE'
/** The reason of a skip that the summary counts separately. */
export const deferral = 'runs with --release'

export const isGate = process.env[gateVariable] === '1'

/** For the `skip` option of a test that repeats another with the last release, another mode or an older containerd. */
export const beyondGate: string | false = isGate && deferral

/** Every containerd version, or in the gate only the newest one that is available. */
export async function testedReleases(): Promise<readonly ContainerdRelease[]> {
  const all = await containerdReleases()
  const available = all.filter(({ skip }) => skip === false)
  return isGate && available.length > 0 ? available.slice(-1) : all
}
