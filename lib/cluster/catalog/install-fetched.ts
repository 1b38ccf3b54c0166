import type { CatalogContext, MirroredRegistry } from './context.ts'
import { verifyCheckpoint } from './replica/checkpoint.ts'
import { type InstallOutcome, installInventory } from './replica/install.ts'
import type { FetchedInventory } from './replica/read-inventories.ts'

/** The result of installing an inventory from a peer or from disk. Used as a metric label. */
export type FetchedOutcome = InstallOutcome | 'unknown-origin' | 'forged'

/** Verifies an inventory against its origin's signature and installs it. */
export function installFetched(
  context: CatalogContext,
  mirrored: MirroredRegistry,
  { shortId, checkpoint, content }: FetchedInventory,
): FetchedOutcome {
  const origin = context.memberByShortId(shortId)
  const entry = origin === undefined ? undefined : context.entryOf(mirrored, origin)
  if (origin === undefined || entry === undefined) return 'unknown-origin'
  if (!verifyCheckpoint(mirrored.name, checkpoint, context.keyOf(origin))) return 'forged'
  const outcome = installInventory(mirrored.state, entry, checkpoint, content)
  if (outcome === 'installed') context.changed(mirrored)
  return outcome
}
