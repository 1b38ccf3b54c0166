import { join } from 'node:path'
import { describeError, StarlingError } from '../../base/core/errors.ts'
import type { Subscribable } from '../../base/core/ports.ts'
import { createValue } from '../../base/core/value.ts'
import { TaskQueue } from '../../base/system/task-queue.ts'
import type { ClusterState } from '../trust/cluster-state.ts'
import { readTrustText } from '../trust/text.ts'
import { writePrivateFile } from './private-file.ts'
import { reconcile } from './revoke.ts'

/** Subdirectory of `dataDir` (mode 0700). It holds the CA keys, which grant full control of the cluster. */
export const serverFolder = 'server'
export const stateFile = 'state.json'

/** This server's persistent copy of the cluster state. */
export interface ClusterStore extends Subscribable<ClusterState> {
  /** This server's name, used in the Lamport timestamps of its writes. */
  readonly name: string
  /**
   * Applies a change and the updates that follow from it (revoke.ts). Changes are serialized and persisted before they
   * become visible. Nothing is written if the state is unchanged.
   * @throws StarlingError DISK_FULL or TRUST_FILE_INVALID, or any error from `change`; the state is then unchanged
   */
  update(change: (state: ClusterState) => ClusterState): Promise<ClusterState>
}

/** Serializes the cluster state for state.json. */
export function formatState(state: ClusterState): string {
  return `${JSON.stringify(state, null, 1)}\n`
}

/** @throws StarlingError TRUST_FILE_INVALID, TRUST_FILE_UNSAFE */
export async function openClusterStore(dataDir: string, name: string): Promise<ClusterStore> {
  const file = join(dataDir, serverFolder, stateFile)
  const { text } = await readTrustText(file, {
    what: 'the cluster state',
    secret: true,
    maxSizeBytes: 64 * 2 ** 20,
  })
  const value = createValue(parseState(text, file))
  const changes = new TaskQueue()
  return {
    name,
    current: value.current,
    subscribe: value.subscribe,
    update: (change) =>
      changes.run(async () => {
        const before = value.current()
        const after = reconcile(change(before), before, name)
        if (after === before) return before
        await writePrivateFile(file, formatState(after))
        value.set(after)
        return after
      }),
  }
}

/** @throws StarlingError TRUST_FILE_INVALID */
export function parseState(text: string, file: string): ClusterState {
  try {
    const state = JSON.parse(text) as ClusterState
    const parts = [
      state.authority,
      state.tokens,
      state.nodes,
      state.servers,
      state.settings,
      state.revocations,
    ]
    if (state.format !== 1) throw new Error(`unsupported format ${String(state.format)}, expected 1`)
    if (parts.some((part) => typeof part !== 'object' || part === null))
      throw new Error('required sections are missing')
    return state
  } catch (cause) {
    throw new StarlingError('TRUST_FILE_INVALID', `cannot read the cluster state: ${describeError(cause)}`, {
      hint: 'restore it from a backup, or remove the server directory and join another server',
      position: { file },
      cause,
    })
  }
}
