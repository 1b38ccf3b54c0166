import type { NamedDigest, OtherArchives } from '../../base/archive/plan-images.ts'
import { isDigest } from '../../base/core/digest.ts'
import { imageLabels, isPinnedByOthers, unpinned } from '../../base/core/image-labels.ts'
import type { LabelledImage } from '../../base/core/image-writer.ts'
import type { FileRecord, FolderState } from './state-file.ts'

export interface FolderFile {
  readonly name: string
  readonly sizeBytes: number
  readonly mtimeMs: number
}

export interface FolderPlan {
  /** New or changed files, sorted by name. */
  readonly due: readonly FolderFile[]
  /** Recorded files that no longer exist. */
  readonly gone: readonly string[]
}

/** A file that changed more recently may still be incomplete. */
const settleMs = 1000

export function isUnchanged({ sizeBytes, mtimeMs }: FolderFile, before: FileRecord | undefined): boolean {
  return before?.sizeBytes === sizeBytes && before.mtimeMs === mtimeMs
}

/** Compares the directory listing with the recorded state. */
export function planFolder(files: readonly FolderFile[], state: FolderState, nowMs: number): FolderPlan {
  const due: FolderFile[] = []
  for (const file of files) {
    if (isUnchanged(file, state.get(file.name))) continue
    const ageMs = nowMs - file.mtimeMs
    // An mtime in the future must not postpone the import.
    if (ageMs < 0 || ageMs >= settleMs) due.push(file)
  }
  const names = new Set(files.map((file) => file.name))
  return {
    due: due.sort((a, b) => (a.name < b.name ? -1 : 1)),
    gone: [...state.keys()].filter((name) => !names.has(name)),
  }
}

/** Retry interval for a list while no node advertises its missing images. */
const listRetryMs = 60_000
const offeredGapMs = 10_000

/** Selects the incomplete lists that are due for a retry. A list is due sooner if a missing image is advertised. */
export function listsToRetry(
  state: FolderState,
  triedMs: ReadonlyMap<string, number>,
  offered: (reference: string) => boolean,
  nowMs: number,
): string[] {
  return [...state].flatMap(([name, { waiting = [] }]) => {
    if (waiting.length === 0) return []
    const sinceMs = nowMs - (triedMs.get(name) ?? Number.NEGATIVE_INFINITY)
    const due =
      sinceMs >= listRetryMs || (sinceMs >= offeredGapMs && waiting.some((one) => offered(one.name)))
    return due ? [name] : []
  })
}

/**
 * Returns the records that may have the same content as `file`. A rejected file matches only its own name, because its
 * error message contains that name. Incomplete lists never match.
 */
export function knownContents(
  file: FolderFile,
  state: FolderState,
): (FileRecord & { readonly sha256: string })[] {
  return [...state].flatMap(([name, record]) => {
    const { sha256, sizeBytes, problem, waiting = [] } = record
    const counts = waiting.length === 0 && (problem === undefined || name === file.name)
    return sha256 !== undefined && sizeBytes === file.sizeBytes && counts ? [{ ...record, sha256 }] : []
  })
}

/**
 * Splits the images of all other files into older and newer ones. `file` counts as the newest unless `keepsPlace` is
 * set.
 */
export function othersOf(file: string, state: FolderState, keepsPlace: boolean): OtherArchives {
  const names = [...state.keys()]
  const place = keepsPlace && state.has(file) ? names.indexOf(file) : names.length
  const imagesOf = (some: readonly string[]) =>
    some.flatMap((name) => (name === file ? [] : (state.get(name)?.images ?? [])))
  return { older: imagesOf(names.slice(0, place)), newer: imagesOf(names.slice(place + 1)) }
}

/**
 * For each image that disappears with `records`, finds the newest remaining file that provides the same name. The
 * result is keyed by file.
 */
export function replacementImages(
  records: readonly FileRecord[],
  state: FolderState,
): Map<string, NamedDigest[]> {
  const kept = new Set([...state.values()].flatMap((record) => record.images.map(imageId)))
  const lost = records.flatMap(({ images }) => images.filter((image) => !kept.has(imageId(image))))
  const left = new Map<string, NamedDigest[]>()
  for (const name of new Set(lost.map((image) => image.name))) {
    for (const [file, { images }] of [...state].toReversed()) {
      const image = images.find((one) => one.name === name)
      if (image === undefined) continue
      left.set(file, [...(left.get(file) ?? []), image])
      break
    }
  }
  return left
}

/** Returns the tag and digest references in `records` that no remaining file provides. */
export function orphanedNames(records: readonly FileRecord[], state: FolderState): string[] {
  const kept = new Set([...state.values()].flatMap((record) => record.images.flatMap(namesOf)))
  return [...new Set(records.flatMap((record) => record.images.flatMap(namesOf)))].filter(
    (name) => !kept.has(name),
  )
}

/**
 * Returns the `sha256:<config digest>` aliases that CRI created for images that no remaining file provides. They must
 * be unpinned too, because an image is pinned if any of its names is.
 */
export function configNames(
  records: readonly FileRecord[],
  state: FolderState,
  stored: readonly Pick<LabelledImage, 'name' | 'target'>[],
): string[] {
  const digestsOf = (all: Iterable<FileRecord>) =>
    new Set([...all].flatMap(({ images }) => images.map(({ digest }) => digest)))
  const lost = digestsOf(records).difference(digestsOf(state.values()))
  return stored.flatMap(({ name, target }) => (isDigest(name) && lost.has(target) ? [name] : []))
}

/** Returns the label changes that remove Starling's pin but preserve another tool's. */
export function unpinning(
  name: string,
  stored: readonly Pick<LabelledImage, 'name' | 'target' | 'labels'>[],
): Readonly<Record<string, undefined>> {
  const image = stored.find((one) => one.name === name)
  const hasForeignPin = stored.some(
    (one) =>
      isPinnedByOthers(one.labels) && (one === image || (isDigest(name) && one.target === image?.target)),
  )
  return hasForeignPin ? { [imageLabels.ownPin]: undefined } : unpinned
}

function imageId(image: NamedDigest): string {
  return `${image.name} ${image.digest}`
}

function namesOf({ name, digest }: NamedDigest): string[] {
  const at = name.lastIndexOf('@')
  const path = at === -1 ? name : name.slice(0, at)
  const colon = path.lastIndexOf(':')
  const repository = colon > path.lastIndexOf('/') ? path.slice(0, colon) : path
  return [name, `${repository}@${digest}`]
}
