import { defaultCopies, type Entry, isBuild } from '../../../base/archive/import-entries.ts'
import { advice } from '../../../base/core/advice.ts'
import { repairCommand } from '../../../base/core/import-record.ts'
import { type Problem, problem } from '../../../base/core/problems.ts'
import { someOf } from '../../../base/core/some-of.ts'
import type { ImportCluster } from './copies.ts'
import { type BuildState, delaysMs } from './plan.ts'

/** By then, the cluster has had a minute to replace the copies of an absent node. */
export const maxShortMs = delaysMs.absence + 60_000

export interface HealthFacts {
  readonly cluster: Pick<ImportCluster, 'self' | 'peers' | 'hasAbsentNodes'>
  /** The error of this node's last attempt to store the build. */
  readonly failure: string | undefined
}

/** Returns the most serious problem of an import. */
export function importProblem(state: BuildState, { cluster, failure }: HealthFacts): Problem | undefined {
  const { build, pinned, differing } = state
  const { name, copies } = build
  const self = cluster.self.name
  if (state.lostMs >= delaysMs.announcement) {
    return problem(
      'IMPORT_UNAVAILABLE',
      `no live node has a complete copy of the imported build of ${name}`,
      `start a node that had it, import it again, or run: ${advice.plugin(`remove ${name}`)}`,
    )
  }
  const cause = failure === undefined ? '' : `; on ${self}, ${failure}`
  const isSingleNode = cluster.peers.length === 0 && !cluster.hasAbsentNodes
  const shortMs = isSingleNode && copies === defaultCopies && pinned.length > 0 ? -1 : state.shortMs
  const shortage = `${name} has ${pinned.length} of ${copies} pinned copies${cause}`
  if (state.outdatedMs >= (failure === undefined ? delaysMs.start : 0))
    return problem(
      'IMPORT_OUTDATED',
      `${self} still has another build of ${name} than the imported one${cause}`,
    )
  if (shortMs >= maxShortMs) return problem('IMPORT_COPIES_MISSING', shortage)
  if (state.differsMs >= delaysMs.start) {
    return problem(
      'IMPORT_OUTDATED',
      `the import of ${name} on ${self} differs from that on ${someOf(differing, 3)}`,
      `import it again, or run: ${repairCommand(name, self)}`,
    )
  }
  return shortMs >= delaysMs.announcement && pinned.length <= 1
    ? problem('IMPORT_LAST_COPY', shortage)
    : undefined
}

export interface RecordFacts {
  readonly cluster: Pick<ImportCluster, 'self' | 'tagged'>
  /** All entries of this node. */
  readonly entries: readonly Entry[]
}

/** Returns the problems of entries that the ConfigMap lacks. A node that does not know an entry cannot report that it is outdated. */
export function recordProblems(unrecorded: readonly Entry[], { cluster, entries }: RecordFacts): Problem[] {
  const names = [...new Set(unrecorded.map(({ name }) => name))].sort()
  if (names.length === 0) return []
  const builds = Map.groupBy(entries.filter(isBuild), ({ name }) => name)
  const outdated = names.flatMap((name) => {
    const digests = builds.get(name)?.map(({ digest }) => digest)
    if (digests === undefined) return []
    const nodes = cluster
      .tagged(name)
      .flatMap(({ node, digest }) => (node === cluster.self.name || digests.includes(digest) ? [] : node))
    const message = `${name} differs from its import on ${someOf(nodes.sort(), 3)}, and the ConfigMap lacks that import`
    return nodes.length === 0
      ? []
      : problem('IMPORT_OUTDATED', message, `run ${advice.plugin('import --repair')}`)
  })
  const message = `the ConfigMap starling-imports lacks the current entry of ${someOf(names, 3)}, so new nodes may run other builds`
  return [...outdated, problem('IMPORT_UNRECORDED', message)]
}
