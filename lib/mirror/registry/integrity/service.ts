import { join } from 'node:path'
import type { CatalogService } from '../../../base/core/cluster.ts'
import type { StoreChange } from '../../../base/core/content-store.ts'
import type { Digest } from '../../../base/core/digest.ts'
import { describeError } from '../../../base/core/errors.ts'
import type { Clock, Logger, Metrics, Service } from '../../../base/core/ports.ts'
import { TaskQueue } from '../../../base/system/task-queue.ts'
import { MapFolder } from './map-folder.ts'
import { readWithheld, writeWithheld } from './withheld-file.ts'

export interface IntegrityOptions {
  readonly dataDir: string
  /** Starts verifying a blob. The result arrives through `damaged` or `verified`. */
  readonly inspect: (digest: Digest) => void
  readonly catalog: Pick<CatalogService, 'hasBlob' | 'reconsider'>
  /** The interval at which withheld blobs are verified again. */
  readonly recheckMs?: number
  readonly clock: Clock
  readonly log: Logger
  readonly metrics: Metrics
}

/** Withholds the blobs of this node that are damaged. */
export interface IntegrityService extends Service {
  /** Call this after the catalog has applied the change. */
  storeChanged(change: StoreChange): void
  isWithheld(digest: Digest): boolean
  /** Stops advertising a blob that does not match its digest. */
  damaged(digest: Digest): void
  /** Advertises a withheld blob again after it has passed verification. */
  verified(digest: Digest): void
  /** Verifies a blob that a peer reported as corrupt. False if this node does not have it. */
  reverify(digest: Digest): boolean
  withheld(): readonly Digest[]
}

/** Folder of the maps in the data directory. */
export function mapsPathOf(dataDir: string): string {
  return join(dataDir, 'chunk-maps')
}

const pruneGapMs = 600_000

export function createIntegrityService(options: IntegrityOptions): IntegrityService {
  const { dataDir, inspect, catalog, clock, log, metrics, recheckMs = 30_000 } = options
  const folder = new MapFolder(mapsPathOf(dataDir))
  const withheld = new Set<Digest>()
  let prunedMs = Number.NEGATIVE_INFINITY
  const notes = new TaskQueue()
  let timer: NodeJS.Timeout | undefined

  function note(): void {
    metrics.set('starling_integrity_withheld_blobs', withheld.size)
    notes
      .run(() => writeWithheld(dataDir, withheld))
      .catch((error) => log.warn({ error: describeError(error) }, 'could not save the list of damaged blobs'))
  }

  /** Forgets deleted blobs, so that a fresh pull of them is advertised. */
  function forgetGone(): void {
    const gone = [...withheld].filter((digest) => !catalog.hasBlob(digest))
    for (const digest of gone) withheld.delete(digest)
    if (gone.length > 0) note()
  }

  function prune(): void {
    if (clock.monotonicMs() - prunedMs < pruneGapMs) return
    prunedMs = clock.monotonicMs()
    // The checksums of an arriving blob are saved before the store has it.
    folder
      .prune((digest) => catalog.hasBlob(digest), clock.wallMs() - pruneGapMs)
      .catch((error) => log.warn({ error: describeError(error) }, 'old chunk maps could not be removed'))
  }

  return {
    storeChanged({ type }) {
      if (type !== 'snapshot' && type !== 'blob-deleted') return
      prune()
      forgetGone()
    },
    isWithheld: (digest) => withheld.has(digest),
    damaged(digest) {
      if (withheld.has(digest) || !catalog.hasBlob(digest)) return
      withheld.add(digest)
      metrics.count('starling_integrity_damaged_total')
      log.error(
        { digest },
        'a local blob does not match its digest and is no longer served; remove its image and pull it again',
      )
      note()
      catalog.reconsider(digest)
    },
    verified(digest) {
      if (!withheld.delete(digest)) return
      log.info({ digest }, 'a damaged blob was repaired and is served again')
      note()
      catalog.reconsider(digest)
    },
    reverify(digest) {
      if (!catalog.hasBlob(digest)) return false
      inspect(digest)
      return true
    },
    withheld: () => [...withheld],
    async start() {
      for (const digest of await readWithheld(dataDir)) withheld.add(digest)
      metrics.set('starling_integrity_withheld_blobs', withheld.size)
      timer = setInterval(() => {
        for (const digest of withheld) inspect(digest)
      }, recheckMs).unref()
    },
    async stop() {
      clearInterval(timer)
      await notes.settled()
    },
  }
}
