import { globSync } from 'node:fs'
import { projectDir } from '../project.ts'
import { dependencyReader, readSource } from './dependencies.ts'
import { longSpecs } from './long-specs.ts'
import type { Concurrency } from './schedule.ts'

/** Spec files that run together. */
export interface TestGroup {
  readonly files: readonly string[]
  readonly concurrency: Concurrency
  /** A file that takes longer fails. */
  readonly timeoutMs: number
  /** The group runs beside all others, with only the CPU time that they leave unused. */
  readonly isBackground?: boolean
}

/** These specs start nodes, containerd or builds, and would disturb each other if many ran on a small machine. */
const heavyFolders: ReadonlySet<string> = new Set(['integration', 'packaging', 'pre-release', 'robustness'])

/** Whether a spec file starts enough processes to justify building the program first. */
export function startsNodes(file: string): boolean {
  return heavyFolders.has(folderOf(file))
}

/** The heavy files that `npm test` runs, one per main feature. Each runs completely, so that the gate starts its lab only once. */
const quickSpecs: ReadonlySet<string> = new Set([
  'spec/integration/containerd-releases.spec.ts',
  'spec/integration/flights.spec.ts',
  'spec/integration/gates.spec.ts',
  'spec/integration/join.spec.ts',
  'spec/integration/partition.spec.ts',
  'spec/integration/released-api.spec.ts',
  'spec/integration/reload.spec.ts',
  'spec/packaging/chart.spec.ts',
  'spec/packaging/demo.spec.ts',
  'spec/packaging/packed.spec.ts',
])

/** The longest files start first, so that none of them is left running alone at the end. */
const longestSpecs: readonly string[] = [
  'spec/integration/kubernetes.spec.ts',
  'spec/integration/kubernetes-k3s.spec.ts',
  'spec/integration/prefetch-contract.spec.ts',
  'spec/integration/prefetch-faults.spec.ts',
  'spec/integration/kubernetes-import.spec.ts',
  'spec/integration/kubernetes-keep.spec.ts',
  'spec/integration/kubernetes-pressure.spec.ts',
  'spec/integration/kubernetes-restart.spec.ts',
  'spec/integration/install.spec.ts',
  'spec/packaging/dockerfile.spec.ts',
  'spec/integration/install-systemd.spec.ts',
  'spec/packaging/release.spec.ts',
  'spec/packaging/from-git.spec.ts',
  'spec/integration/cluster-import.spec.ts',
  'spec/integration/pull-contract.spec.ts',
  'spec/integration/private-credentials.spec.ts',
  'spec/integration/keep-faults.spec.ts',
  'spec/integration/keep.spec.ts',
  'spec/integration/partition.spec.ts',
  'spec/integration/rotation.spec.ts',
  'spec/integration/second-entry.spec.ts',
  'spec/integration/transfer-faults.spec.ts',
  'spec/integration/upgrading.spec.ts',
  'spec/integration/ways-back.spec.ts',
]

/** These files run alone, because another file would change their outcome. */
const aloneSpecs: ReadonlySet<string> = new Set([
  // A fast holder that is starved of CPU is not clearly faster than a slow one.
  'spec/integration/bad-holders.spec.ts',
  // If other files starve the holder, a trial can move the pull to the registry before the test kills that holder.
  'spec/integration/containerd-interrupted.spec.ts',
  // A node that is starved of CPU during the flood would be suspected.
  'spec/integration/flood.spec.ts',
  'spec/integration/integrity.spec.ts',
  'spec/integration/lying-holders.spec.ts',
  // Chromium aborts requests with ERR_NETWORK_CHANGED when another file adds or removes a network interface.
  'spec/integration/page.spec.ts',
  'spec/integration/transfer-clients.spec.ts',
  // These two add an address to the host, for which a node in a light spec would renew its certificate.
  'spec/cluster/network/link-local.spec.ts',
  'spec/support/cluster/namespaces.spec.ts',
  // Its real-time process takes a core away from all other files for seconds.
  'spec/base/system/watchdog/watchdog.spec.ts',
])

/** Simulations use virtual time, so they can wait for the CPU. The exception starts processes with a timeout. */
function isLongSimulation(file: string): boolean {
  const isVirtual = folderOf(file) === 'sim' || file.startsWith('spec/mirror/registry/transfer/generated/')
  return isVirtual && longSpecs.has(file) && file !== 'spec/sim/scenarios.spec.ts'
}

/**
 * V8 collects the complete heap after each 64 MiB of buffers, which takes a third of the CPU time of a spec that generates images.
 * Nodes keep the flags of production. Light specs keep the defaults, because some of them test garbage collection.
 */
export function nodeFlagsOf(file: string): string[] {
  return startsNodes(file)
    ? ['--external-memory-accounted-in-global-limit', '--initial-old-space-size=128']
    : []
}

/**
 * These specs build the artifacts of a release, or install them on further platforms. The gate keeps the README's installation
 * on K3s, and `starling install`.
 */
const deploymentSpecs: ReadonlySet<string> = new Set([
  'spec/integration/install-systemd.spec.ts',
  'spec/integration/kubernetes-export.spec.ts',
  'spec/integration/kubernetes-gitops.spec.ts',
  'spec/integration/kubernetes-import.spec.ts',
  'spec/integration/kubernetes-keep.spec.ts',
  'spec/integration/kubernetes-outage.spec.ts',
  'spec/integration/kubernetes-outage-faults.spec.ts',
  'spec/integration/kubernetes-prefetch.spec.ts',
  'spec/integration/kubernetes-pressure.spec.ts',
  'spec/integration/kubernetes-restart.spec.ts',
  'spec/integration/kubernetes.spec.ts',
  'spec/packaging/dockerfile.spec.ts',
  'spec/packaging/from-git.spec.ts',
  'spec/packaging/release.spec.ts',
])

/** These specs repeat a feature of the gate with more load, more nodes, random kills, another store or platform, or an older release. */
const repeatingSpecs: ReadonlySet<string> = new Set([
  'spec/integration/airgap.spec.ts',
  'spec/integration/containerd-job.spec.ts',
  'spec/integration/containerd-pull.spec.ts',
  'spec/integration/default-copies.spec.ts',
  'spec/integration/flood.spec.ts',
  'spec/integration/import-killed.spec.ts',
  'spec/integration/import-memory.spec.ts',
  'spec/integration/join-containerd.spec.ts',
  'spec/integration/kill-hosts.spec.ts',
  'spec/integration/lying-holders.spec.ts',
  'spec/integration/many-nodes.spec.ts',
  'spec/integration/mixed-flights.spec.ts',
  'spec/integration/prefetch-contract.spec.ts',
  'spec/integration/prefetch-faults.spec.ts',
  'spec/integration/rolling-upgrade.spec.ts',
  'spec/integration/rotation-killed.spec.ts',
  'spec/integration/server-upgrade.spec.ts',
  'spec/integration/transfer-clients.spec.ts',
  'spec/integration/transfer-faults.spec.ts',
  'spec/integration/transfer-requests.spec.ts',
  'spec/integration/upgrading.spec.ts',
  'spec/integration/ways-back.spec.ts',
  'spec/packaging/preset-check.spec.ts',
  'spec/sim/scenarios.spec.ts',
])

/** These specs are too slow for the gate, and run only with `--release` or by name. */
export const isPreRelease = (file: string): boolean =>
  folderOf(file) === 'pre-release' || deploymentSpecs.has(file) || repeatingSpecs.has(file)

const readHelpers = dependencyReader((path) =>
  /^spec\/(?!support\/)/.test(path) ? readSource(path) : undefined,
)

/** Whether the gate runs only a part of the file, so that `--release` runs all of it. */
export const hasRepetitions = (file: string): boolean => readHelpers([file]).has('spec/support/scope.ts')

const runsAlone = (file: string) => aloneSpecs.has(file) || folderOf(file) === 'pre-release'

export type Selection = 'quick' | 'rest' | 'all'

export const isQuick = (file: string): boolean =>
  startsNodes(file) ? quickSpecs.has(file) : !longSpecs.has(file)

/** The spec files of the repository that belong to a selection. */
export function findSpecs(selection: Selection): string[] {
  const files = globSync('spec/**/*.spec.ts', { cwd: projectDir }).sort()
  if (selection === 'all') return files
  return files.filter((file) => isQuick(file) === (selection === 'quick'))
}

/**
 * Light specs run first, four at a time, because they mostly wait for timeouts and threads. The robustness suite follows without
 * other heavy specs, whose load would slow its nodes far more than its control. Those come next, two at a time or more while they
 * leave the cores idle, and then the specs that must run alone. Long simulations fill the gaps.
 */
export function groupsOf(files: readonly string[]): TestGroup[] {
  const light = files.filter((file) => !startsNodes(file) && !aloneSpecs.has(file) && !isLongSimulation(file))
  const heavy = files.filter((file) => startsNodes(file) && !runsAlone(file))
  const { faults = [], together = [] } = Object.groupBy(heavy, (file) =>
    folderOf(file) === 'robustness' ? 'faults' : 'together',
  )
  const longestFirst = new Set([...longestSpecs.filter((file) => together.includes(file)), ...together])
  return [
    {
      files: files.filter(isLongSimulation),
      concurrency: { min: 2, max: 2 },
      timeoutMs: 60 * 60_000,
      isBackground: true,
    },
    // The last directory has the specs that wait longest for timeouts.
    { files: light.toReversed(), concurrency: { min: 4, max: 6 }, timeoutMs: 4 * 60_000 },
    { files: faults, concurrency: { min: 2, max: 2 }, timeoutMs: 25 * 60_000 },
    { files: [...longestFirst], concurrency: { min: 2, max: 4 }, timeoutMs: 25 * 60_000 },
    {
      files: files.filter(runsAlone),
      concurrency: { min: 1, max: 1 },
      timeoutMs: 10 * 60_000,
    },
  ]
}

/** The directory in spec/ that a spec file belongs to. */
export function folderOf(file: string): string {
  return file.split('/')[1] ?? ''
}
