import { type Checkpoint, compareAge, sameBytes } from './checkpoint.ts'
import type { ElementChange } from './elements.ts'
import { noElements } from './id-sets.ts'
import type { OriginEntry } from './origin-table.ts'
import { replace, signedAs } from './replace.ts'
import type { ReplicaState } from './replica-state.ts'
import { emptySetHash } from './set-hash.ts'

/**
 * The result of applying a message with a valid signature.
 * - `applied`: the delta produced the signed inventory.
 * - `adopted`: the known inventory already matched.
 * - `duplicate`: the checkpoint is already known.
 * - `conflict`: the origin signed two different sets with one sequence number.
 * - `reordered`, `replayed`: slightly or much older than the known checkpoint.
 * - `older-epoch`: sent before the origin restarted.
 * - `gap`: earlier changes are missing.
 * - `wrong-set-hash`: the delta does not produce the signed set.
 */
export type ApplyOutcome =
  | 'applied'
  | 'adopted'
  | 'duplicate'
  | 'conflict'
  | 'reordered'
  | 'replayed'
  | 'older-epoch'
  | 'gap'
  | 'wrong-set-hash'

/** A message more than this many sequence numbers behind counts as replayed rather than delayed. */
const reorderWindow = 64

/** An unknown origin is assumed to be empty, so that an empty inventory needs no fetch. */
const nothing = { count: 0, setHash: emptySetHash }

/** Classifies a checkpoint that is not newer than the known one. Returns undefined for a newer checkpoint. */
function classifyAge(known: Checkpoint | undefined, next: Checkpoint): ApplyOutcome | undefined {
  if (known === undefined) return undefined
  if (next.epoch < known.epoch) return 'older-epoch'
  if (compareAge(next, known) === 0) return sameBytes(next.setHash, known.setHash) ? 'duplicate' : 'conflict'
  if (compareAge(next, known) < 0) {
    return known.sequence - next.sequence <= reorderWindow ? 'reordered' : 'replayed'
  }
  return undefined
}

/** Applies a delta, or a bare checkpoint if `change` is undefined. The caller must have verified the signature. */
export function applyDelta(
  state: ReplicaState,
  origin: OriginEntry,
  next: Checkpoint,
  change: ElementChange | undefined,
): ApplyOutcome {
  const known = origin.checkpoint
  const old = classifyAge(known, next)
  if (old !== undefined) return old
  const { count, setHash } = known ?? nothing
  if (count === next.count && sameBytes(setHash, next.setHash)) {
    origin.checkpoint = next
    return 'adopted'
  }
  const continues = known?.epoch === next.epoch && known.sequence + 1 === next.sequence
  if (change === undefined || (!continues && next.sequence !== 1)) return 'gap'
  const base = continues ? origin.sets : noElements
  return replace(state, origin, { base, change }, signedAs(next)) ? 'applied' : 'wrong-set-hash'
}
