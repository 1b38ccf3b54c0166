import { repairCommand } from '../../core/import-record.ts'
import { type Problem, problem } from '../../core/problems.ts'
import { someOf } from '../../core/some-of.ts'
import { defaultCopies } from './entries.ts'
import { type BuildState, delaysMs, type ImportCluster } from './reconcile.ts'

/** By then, the cluster has had a minute to replace the copies of an absent node. */
export const maxShortMs = delaysMs.absence + 60_000

export interface HealthFacts {
  readonly cluster: Pick<ImportCluster, 'self' | 'peers' | 'hasAbsentNodes'>
  /** The ConfigMap has the entry, so every node knows it. */
  readonly isRecorded: boolean
  /** The error of this node's last attempt to store the build. */
  readonly failure: string | undefined
}

/** Returns the most serious problem of an import. */
export function importProblem(
  state: BuildState,
  { cluster, isRecorded, failure }: HealthFacts,
): Problem | undefined {
  const { build, pinned, differing } = state
  const { name, copies } = build
  const self = cluster.self.name
  if (state.lostMs >= delaysMs.announcement) {
    return problem(
      'IMPORT_UNAVAILABLE',
      `no live node has the imported build of ${name}; start a node that had it, import it again, or run: kubectl starling remove ${name}`,
    )
  }
  const cause = failure === undefined ? '' : `; on ${self}, ${failure}`
  const repair = isRecorded
    ? ''
    : `; other nodes may not know this import, so run: ${repairCommand(name, self)}`
  const isSingleNode = cluster.peers.length === 0 && !cluster.hasAbsentNodes
  const shortMs = isSingleNode && copies === defaultCopies && pinned.length > 0 ? -1 : state.shortMs
  const shortage = `${name} has ${pinned.length} of ${copies} pinned copies${cause}${repair}`
  if (shortMs >= maxShortMs) return problem('IMPORT_COPIES_MISSING', shortage)
  if (state.outdatedMs >= delaysMs.start)
    return problem(
      'IMPORT_OUTDATED',
      `${self} still has another build of ${name} than the imported one${cause}`,
    )
  if (state.differsMs >= delaysMs.start) {
    return problem(
      'IMPORT_OUTDATED',
      `the import of ${name} on ${self} differs from that on ${someOf(differing, 3)}; import it again, or run: ${repairCommand(name, self)}`,
    )
  }
  return shortMs >= delaysMs.announcement && pinned.length <= 1
    ? problem('IMPORT_LAST_COPY', shortage)
    : undefined
}
