// The commands' side of the node's `imports-…` actions.

import { createOpsClient } from '../../../adapters/ops-client/client.ts'
import type { Build, Entry, Removal } from '../../../base/archive/import-entries.ts'
import type { Digest } from '../../../base/core/digest.ts'
import type { DiskUsage } from '../../../base/core/disk-space.ts'
import type { BuildSpread, SurveyedNode } from '../desired/placement.ts'
import type { CopyRole } from '../desired/plan.ts'
import type { BuildProgress, ImportReconciler } from './reconciler.ts'

const timeoutMs = 45_000
/** Keeps a request within the ops API's size limit. */
const batchSize = 20

/** One row of `starling imports`. */
export interface ListedImport {
  readonly name: string
  readonly digest: Digest
  readonly platforms: readonly string[]
  readonly importedAt: string
  readonly sizeBytes: number
  readonly wantedCopies: number | 'all'
  readonly copies: number
  /** The live nodes with a pinned copy. */
  readonly nodes: readonly string[]
  /** The live nodes whose tag still names another build. */
  readonly outdated: readonly string[]
  readonly state: 'complete' | 'outdated' | 'short' | 'lost'
}

/** Every method throws StarlingError OPS_UNAVAILABLE if the node is not running. */
export function importsClient(socket: string) {
  const { admin } = createOpsClient(socket, timeoutMs)
  return {
    list: () => admin<{ imports: ListedImport[] }>('imports-list'),
    /** The first node is the local one, with all its entries. */
    survey: (names: readonly string[]) => admin<SurveyedNode[]>('imports-survey', { names }),
    disk: async () => (await admin<{ disk?: DiskUsage }>('imports-disk')).disk,
    spread: (build: Build) => admin<BuildSpread>('imports-spread', { build }),
    remove: (removal: Removal, digests: readonly Digest[]) => admin('imports-remove', { removal, digests }),
    removals: () => admin<ReturnType<ImportReconciler['removals']>>('imports-removals'),
    progress: (names: readonly string[]) => admin<BuildProgress[]>('imports-progress', { names }),
    async declare(entries: readonly Entry[], role?: CopyRole): Promise<void> {
      for (let at = 0; at < entries.length; at += batchSize)
        await admin('imports-declare', { entries: entries.slice(at, at + batchSize), role })
    },
  }
}
