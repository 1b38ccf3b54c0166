/** The path of a spec file, `spec/DIRECTORY/NAME[.TIER][.SCHEDULING].spec.ts`, decides when and how it runs. */
import { globSync } from 'node:fs'
import { basename } from 'node:path/posix'
import { projectDir } from '../project.ts'

/** `npm test` runs the quick tier, `.ci/run` also the gate tier, and `npm test -- --release` the release tier. */
const tiers = ['quick', 'gate', 'release'] as const
export type Tier = (typeof tiers)[number]

/**
 * - `alone`: another file would change its outcome. Its header gives the reason.
 * - `background`: it uses only virtual time, so it can wait for CPU time that other files leave unused.
 * - `long`: it starts first, so that it is not left running alone at the end.
 */
const schedulings = ['alone', 'background', 'long'] as const
export type Scheduling = (typeof schedulings)[number]

/** Every spec file of the repository. */
export const findSpecs = (): string[] => globSync('spec/**/*.spec.ts', { cwd: projectDir }).sort()

/** The directory in spec/ that a spec file belongs to. */
export const folderOf = (file: string): string => file.split('/')[1] ?? ''

/** The path without `spec/` and the suffixes, such as `sim/flights`. It stays the same when a file changes its tier. */
export const nameOf = (file: string): string => file.slice('spec/'.length, file.indexOf('.'))

/** The words between the name and `.spec.ts`. */
export const suffixesOf = (file: string): string[] => basename(file).split('.').slice(1, -2)

/** These specs start nodes, containerd or builds, and would disturb each other if many ran on a small machine. */
export const startsNodes = (file: string): boolean =>
  ['integration', 'packaging', 'pre-release', 'robustness'].includes(folderOf(file))

export function tierOf(file: string): Tier {
  if (folderOf(file) === 'pre-release') return 'release'
  return tiers.find((tier) => suffixesOf(file).includes(tier)) ?? (startsNodes(file) ? 'gate' : 'quick')
}

export function schedulingOf(file: string): Scheduling | undefined {
  if (folderOf(file) === 'pre-release') return 'alone'
  return schedulings.find((scheduling) => suffixesOf(file).includes(scheduling))
}
