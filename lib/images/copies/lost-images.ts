// The record of images that have lost their last kept copy. Keeping writes it, and `remove` ends its entries.

import { join } from 'node:path'
import type { CatalogTag } from '../../base/core/cluster.ts'
import { isDigest } from '../../base/core/digest.ts'
import { isObject } from '../../base/core/is-object.ts'
import { type LossCause, lossCauses } from '../../base/core/kept-image.ts'
import type { Logger } from '../../base/core/ports.ts'
import type { Reference } from '../../base/core/reference.ts'
import { jsonList, StateFile } from '../../base/system/state-file.ts'

export const maxLosses = 100

export type LostBuild = Pick<CatalogTag, 'registry' | 'repository' | 'tag' | 'digest'>

export interface Loss extends LostBuild {
  /** The platform's manifest, or the build's digest if every platform is lost. */
  readonly manifest: LostBuild['digest']
  readonly cause: LossCause
  readonly atMs: number
  /** It was in use without a copy, so only the count of images in use includes it. */
  readonly wasUnkept?: true
}

/** After a rollback, 0.16.0 would reject the entire file for the cause `copy-limit`, so that is stored as a flag. */
type StoredLoss = Loss & { readonly isAtLimit?: true }

export function lossesFile(dataDir: string, log: Pick<Logger, 'warn'>): StateFile<readonly Loss[]> {
  const { encode, decode } = jsonList<StoredLoss>('losses', isLoss)
  const format = {
    what: 'lost images',
    maxSizeBytes: maxLosses * 2048,
    encode: (losses: readonly Loss[]) =>
      encode(
        losses.map((loss) =>
          loss.cause === 'copy-limit' ? { ...loss, cause: 'displaced', isAtLimit: true } : loss,
        ),
      ),
    decode: (bytes: Buffer) =>
      decode(bytes).map(
        ({ isAtLimit, ...loss }): Loss => (isAtLimit ? { ...loss, cause: 'copy-limit' } : loss),
      ),
  }
  return new StateFile(join(dataDir, 'lost-images'), format, log)
}

function isLoss(value: unknown): value is Loss {
  if (!isObject(value)) return false
  const { registry, repository, tag, digest, manifest, cause, atMs } = value
  return (
    [registry, repository, tag].every((text) => typeof text === 'string') &&
    [digest, manifest].every(isDigest) &&
    lossCauses.some((known) => known === cause) &&
    typeof atMs === 'number' &&
    !Number.isNaN(new Date(atMs).getTime())
  )
}

/** Whether a reference names a lost build. Without a tag or digest, it names the complete repository. */
export function namesLoss({ registry, repository, tag, digest }: Reference, lost: LostBuild): boolean {
  const isBuild = digest === undefined ? (tag ?? lost.tag) === lost.tag : digest === lost.digest
  return registry === lost.registry && repository === lost.repository && isBuild
}
