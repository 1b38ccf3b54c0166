import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { mirrorAccess } from '../../adapters/hosts-toml/mirror-access.ts'
import type { MirrorAccess } from '../../adapters/hosts-toml/registry-hosts.ts'
import type { ImportProgress } from '../../base/archive/import-archive.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import { describeError, ignoreErrors } from '../../base/core/errors.ts'
import type { ImportView } from '../../base/core/ops-view.ts'
import { parsePlatform } from '../../base/core/platform.ts'
import type { Clock, Logger, Metrics, Service } from '../../base/core/ports.ts'
import { every } from '../../base/system/ticker.ts'
import { untilAborted } from '../../base/system/within.ts'
import { importDir, withImportLock } from '../copies/lock.ts'
import { withWriter } from '../copies/writer.ts'
import { nameStored } from './import-file.ts'
import type { FileOutcome } from './import-known.ts'
import { FolderLister, type SkippedFile } from './list-folder.ts'
import {
  configNames,
  type FolderFile,
  isUnchanged,
  knownContents,
  listsToRetry,
  orphanedNames,
  othersOf,
  planFolder,
  replacementImages,
  unpinning,
} from './plan.ts'
import { runJob } from './run-job.ts'
import { type FileRecord, readState, writeState } from './state-file.ts'
import { missingImages } from './store-images.ts'

export interface ImagesFolderOptions {
  /** Returns the current configuration. Changes take effect at the next poll. */
  readonly config: () => NodeConfig
  readonly clock: Clock
  readonly log: Logger
  readonly metrics: Metrics
  /** Reports whether any live node, including this one, advertises the reference. */
  readonly offered: (reference: string) => boolean
}

export interface ImagesFolder extends Service {
  view(): ImportView
}

const pollIntervalMs = 1000
const retryMs = 10_000
/** The interval for comparing the imported images with the store. */
const compareIntervalMs = 5000
const maxLoggedWaiting = 20
const maxShownSkipped = 100

type Waiting = NonNullable<FileRecord['waiting']>

/**
 * Polls the images directory and reconciles the store with it. New and changed files are imported and pinned, and the
 * images of removed files are unpinned. A state file prevents repeated imports after a restart.
 * An image that is removed from the store is reported, and imported again at the next start. Importing it immediately
 * would work against an operator who is freeing disk space.
 */
export function createImagesFolder(options: ImagesFolderOptions): ImagesFolder {
  const { clock, metrics } = options
  /** A snapshot, so that the configuration cannot change during a poll. */
  let config = options.config()
  const log = options.log.child({ part: 'import' })
  const stateFile = join(importDir(config.dataDir), 'state.json')
  const stopping = new AbortController()
  let state = new Map<string, FileRecord>()
  /** Monotonic time of the last import attempt, by file name. */
  const triedMs = new Map<string, number>()
  const lister = new FolderLister()
  let leftAlone: readonly SkippedFile[] = []
  /** Whether the store's missing images must still be imported again: after a start, or when another store is configured. */
  let needsRestore = true
  /** In a newly configured store, even the images that are present are not pinned, so every file is processed again. */
  let isStoreReplaced = false
  /** Names of imported images that the store lacks. */
  let missing = new Set<string>()
  let comparedMs = Number.NEGATIVE_INFINITY
  let current: ImportView['current']
  let problem: string | undefined
  let stopTimer: (() => void) | undefined
  let running: Promise<void> = Promise.resolve()

  async function poll(): Promise<void> {
    const next = options.config()
    if (!isDeepStrictEqual(next.store, config.store)) {
      needsRestore = true
      isStoreReplaced = true
    }
    config = next
    const { files, leftAlone: others } = await lister.current(config.images.dir)
    leftAlone = others
    const isRestoring = (await compareWithStore()) && needsRestore
    const plan = planFolder(files, state, clock.wallMs())
    const again = new Set(listsToRetry(state, triedMs, options.offered, clock.monotonicMs()))
    for (const [name, { images }] of state)
      if (isStoreReplaced || (isRestoring && images.some((image) => missing.has(image.name)))) again.add(name)
    const due = [...new Set([...plan.due, ...files.filter(({ name }) => again.has(name))])]
    if (due.length > 0 || plan.gone.length > 0) await reconcile(due, plan.gone)
    isStoreReplaced = false
    if (isRestoring) needsRestore = false
  }

  /**
   * Updates `missing` if a comparison is due, and returns whether it did. An unavailable store is not reported here, because
   * the store's own status covers it.
   */
  async function compareWithStore(): Promise<boolean> {
    if (!needsRestore && clock.monotonicMs() - comparedMs < compareIntervalMs) return false
    comparedMs = clock.monotonicMs()
    const imported = [...state.values()].flatMap(({ images }) => images)
    const platform = needsRestore ? (parsePlatform(config.images.platform) ?? 'all') : undefined
    // An unresponsive store must not delay the shutdown.
    const compare = () => untilAborted(missingImages(config.store, imported, platform), stopping.signal)
    const found = imported.length === 0 ? [] : await compare().catch(() => undefined)
    if (found === undefined) return false
    const lost = [...found].filter((name) => !missing.has(name))
    if (lost.length > 0)
      log.warn({ images: lost.slice(0, maxLoggedWaiting) }, 'imported images are missing from the store')
    missing = new Set(found)
    return true
  }

  async function reconcile(due: readonly FolderFile[], gone: readonly string[]): Promise<void> {
    const onWait = () => log.info({}, 'waiting for another process to finish its import')
    await withImportLock(config.dataDir, { signal: stopping.signal, onWait }, async () => {
      for (const [index, file] of due.entries()) await importOne(file, due.length - index - 1)
      if (gone.length > 0) await releaseFiles(gone)
    })
  }

  async function importOne(file: FolderFile, filesLeft: number): Promise<void> {
    const startedMs = clock.monotonicMs()
    const show = ({ readBytes, totalBytes, images }: ImportProgress): void => {
      const seconds = Math.max(0.001, (clock.monotonicMs() - startedMs) / 1000)
      const bytesPerSecond = Math.round(readBytes / seconds)
      current = { file: file.name, readBytes, totalBytes, bytesPerSecond, images, filesLeft }
    }
    show({ readBytes: 0, totalBytes: file.sizeBytes, images: undefined })
    const before = state.get(file.name)
    try {
      const record = await recordOf(file, show)
      // Map order is import order. A changed file moves to the end, where it wins name conflicts.
      if (!isUnchanged(file, before)) state.delete(file.name)
      state.set(file.name, record.next)
      await writeState(stateFile, state)
      for (const { name } of record.next.images) missing.delete(name)
      metrics.count('starling_imports_total', { outcome: record.outcome })
      const durationMs = Math.round(clock.monotonicMs() - startedMs)
      const { problem, waiting = [] } = record.next
      const fields = {
        file: join(config.images.dir, file.name),
        images: record.next.images.map(({ name }) => name),
      }
      if (record.outcome === 'unchanged')
        log.info(fields, 'skipped the import because the file content is unchanged')
      else if (waiting.length > 0) logWaiting(fields, before, waiting)
      else if (problem === undefined) log.info({ ...fields, durationMs }, 'images were imported')
      else log.error({ ...fields, problem }, 'cannot import a file; retrying when it changes')
    } finally {
      current = undefined
    }
    if (before !== undefined) await release([before], file.name)
  }

  /** Imports a file in a worker thread and returns its new state record. */
  async function recordOf(
    file: FolderFile,
    show: (progress: ImportProgress) => void,
  ): Promise<{ next: FileRecord; outcome: FileOutcome['type'] }> {
    const { store, images } = config
    const { sizeBytes, mtimeMs } = file
    const platform = parsePlatform(images.platform) ?? 'all'
    const before = state.get(file.name)
    const again = isUnchanged(file, before) && before?.waiting !== undefined
    const similar = again ? [] : knownContents(file, state)
    triedMs.set(file.name, clock.monotonicMs())
    const job = {
      path: join(config.images.dir, file.name),
      store,
      platform,
      known: similar,
      done: again && !isStoreReplaced ? before.images.filter(({ name }) => !missing.has(name)) : [],
      mirror: mirrorOf(config),
      others: othersOf(file.name, state, isUnchanged(file, before)),
    }
    const outcome = await runJob(job, show, stopping.signal)
    const next = { sizeBytes, mtimeMs }
    switch (outcome.type) {
      case 'unchanged': {
        const same = similar.find(({ sha256 }) => sha256 === outcome.sha256)
        const { sha256, problem, images: found = [] } = same ?? {}
        return { next: { ...next, sha256, images: found, problem }, outcome: 'unchanged' }
      }
      case 'imported': {
        const { sha256, images: found, waiting } = outcome
        return { next: { ...next, sha256, images: found, waiting, problem: undefined }, outcome: 'imported' }
      }
      case 'refused': {
        const { sha256, problem } = outcome
        return { next: { ...next, sha256, images: [], problem }, outcome: 'refused' }
      }
    }
  }

  /** Logs a list's missing images only when they change, because the list is retried indefinitely. */
  function logWaiting(fields: object, before: FileRecord | undefined, waiting: Waiting): void {
    const previous = JSON.stringify(before?.waiting?.map(({ name }) => name))
    if (previous === JSON.stringify(waiting.map(({ name }) => name))) return
    log.warn(
      { ...fields, waiting: waiting.slice(0, maxLoggedWaiting) },
      'waiting for listed images that no node has yet',
    )
  }

  async function releaseFiles(names: readonly string[]): Promise<void> {
    const records = names.flatMap((name) => state.get(name) ?? [])
    const before = new Map(state)
    for (const name of names) state.delete(name)
    try {
      await release(records)
      await writeState(stateFile, state)
    } catch (error) {
      state = before
      throw error
    }
    log.info({ files: names }, 'import files were removed; their images are kept but unpinned')
  }

  /**
   * Unpins the images of obsolete records. A name that another file also provides is reassigned to that file's image.
   * @param named a file that was just imported, whose names are already correct
   */
  async function release(records: readonly FileRecord[], named?: string): Promise<void> {
    const platform = parsePlatform(config.images.platform) ?? 'all'
    for (const [file, images] of replacementImages(records, state)) {
      if (file === named) continue
      const path = join(config.images.dir, file)
      await nameStored(images, { path, store: config.store, platform, others: othersOf(file, state, true) })
    }
    const names = orphanedNames(records, state)
    if (names.length === 0) return
    await withWriter(config.store, async (writer) => {
      const stored = await writer.images()
      const all = [...names, ...configNames(records, state, stored)]
      for (const name of all) await writer.labelImage(name, unpinning(name, stored))
    })
  }

  /** Schedules the next poll. Polls never overlap, and a failed poll is retried after a longer delay. */
  function schedule(delayMs: number): void {
    if (stopping.signal.aborted) return
    const run = () => {
      stopTimer?.()
      running = poll().then(
        () => {
          problem = undefined
          schedule(pollIntervalMs)
        },
        (error: unknown) => {
          if (stopping.signal.aborted) return
          const why = describeError(error)
          if (why !== problem) log.warn({ problem: why }, 'cannot process the images directory; retrying')
          problem = why
          schedule(retryMs)
        },
      )
    }
    if (delayMs === 0) run()
    else stopTimer = every(delayMs, run)
  }

  return {
    async start() {
      const { state: remembered, damaged } = await readState(stateFile)
      for (const [name, record] of remembered) state.set(name, record)
      if (damaged)
        log.warn({ file: stateFile }, 'the import state file is corrupt; importing the files again')
      schedule(0)
    },
    async stop() {
      stopping.abort()
      stopTimer?.()
      await running
      lister.close()
    },
    view: () => ({
      folder: options.config().images.dir,
      problem,
      current,
      files: [...state].map(([file, record]) => ({
        file,
        images: record.images.flatMap(({ name }) => (missing.has(name) ? [] : [name])),
        missing: record.images.flatMap(({ name }) => (missing.has(name) ? [name] : [])),
        problem: record.problem,
        waiting: record.waiting ?? [],
      })),
      leftAlone: leftAlone.slice(0, maxShownSkipped),
    }),
  }
}

/** Returns undefined if the configuration provides no usable local mirror. */
function mirrorOf(config: NodeConfig): MirrorAccess | undefined {
  return ignoreErrors(() => mirrorAccess(config))
}
