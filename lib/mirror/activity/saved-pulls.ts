// Carries the unfinished pulls across a restart of Starling. Containerd continues them at the registry without another request to the
// mirror, so they would otherwise vanish from the list of pulls, and their remaining bytes from the totals.

import { isDigest } from '../../base/core/digest.ts'
import { fieldsOf } from '../../base/core/is-object.ts'
import type { ContentRequest } from '../../base/core/lookup.ts'
import type { OfferFilter } from '../../base/core/reference.ts'
import type { PullLog } from './pull-log.ts'
import {
  isRequested,
  isUnfinished,
  type PartDownload,
  type PullPart,
  type PullRecord,
} from './pull-record.ts'
import { sharedRecords } from './pull-states.ts'

/** These keep the file of the traffic totals within its size limit. */
const limits = { pulls: 16, names: 4, blobs: 64 }

export interface SavedPull {
  readonly registry: string
  readonly repository: string
  /** The tags and digests of its manifest requests, in order. The first one names the pull. */
  readonly names: readonly string[]
  /** For each blob that the store lacks: the bytes of it that the totals already contain. */
  readonly counted: Readonly<Record<string, number>>
}

export function isSavedPull(value: unknown): value is SavedPull {
  const { registry, repository, names, counted } = fieldsOf(value)
  return (
    Array.isArray(names) &&
    [registry, repository, ...names].every((text) => typeof text === 'string') &&
    counted !== undefined &&
    Object.entries(fieldsOf(counted)).every(
      ([digest, bytes]) => isDigest(digest) && Number.isSafeInteger(bytes) && Number(bytes) >= 0,
    )
  )
}

function countedBytes({ download: { fromRegistry }, request }: PullPart): number {
  return fromRegistry?.reachedBytes ?? (request?.report.offset ?? 0) + (request?.report.bytes ?? 0)
}

/** The latest pulls that may still be downloading. It skips excluded images, because a restored pull may lack the tag that hides it. */
export function savedPulls(
  log: Pick<PullLog, 'pulls' | 'store' | 'isRecent'>,
  filter: Pick<OfferFilter, 'excludes'>,
): SavedPull[] {
  const { blobs } = log.store
  const isOpen = ({ download }: PullPart) => download.fromRegistry?.isOpen
  const saved = sharedRecords(log.pulls(), filter).flatMap((pull) => {
    const { registry, repository, parts } = pull
    if (registry === undefined || !isUnfinished(pull)) return []
    if (!log.isRecent(pull) && !parts.values().some(isOpen)) return []
    const requested = parts.values().filter(isRequested)
    const { manifests = [], blobs: downloads = [] } = Object.groupBy(requested, ({ kind }) => kind)
    // Containerd requests only a few layers at a time, so the manifest lists further ones. An index lists no requested blob.
    const later = manifests.flatMap(({ target }) => {
      const children = (isDigest(target) && blobs.get(target)?.children) || []
      return downloads.some((part) => children.some((child) => child === part.target)) ? children : []
    })
    const counted = [
      ...downloads.map((part) => [part.target, countedBytes(part)] as const),
      ...later.filter((digest) => !parts.has(digest)).map((digest) => [digest, 0] as const),
    ].filter(([digest]) => isDigest(digest) && !blobs.has(digest))
    if (counted.length === 0) return []
    const names = manifests.slice(0, limits.names).map(({ target }) => target)
    return { registry, repository, names, counted: Object.fromEntries(counted.slice(0, limits.blobs)) }
  })
  return saved.slice(-limits.pulls)
}

/** The records of saved pulls, as if the mirror had just left all their parts to the registry. A later request corrects that. */
export function restoredPulls(
  saved: readonly SavedPull[],
  nowMs: number,
): Omit<PullRecord, 'id' | 'lastMs'>[] {
  const downloads = new Map<string, PartDownload>()
  return saved.map(({ registry, repository, names, counted }) => {
    function partOf(content: ContentRequest, download: PartDownload): [string, PullPart] {
      const isName = content.target === names[0]
      const report = {
        ...declined,
        method: isName ? 'HEAD' : 'GET',
        content,
        registry,
        startedAtMs: nowMs,
      }
      const request = { id: 0, report, isRunning: false, pull: undefined, part: undefined, outcome: {} }
      return [content.target, { request, activeMs: 0, isName, isStored: false, download, ...content }]
    }
    const blobs = Object.entries(counted).map(([target, bytes]) => {
      const fromRegistry = { startBytes: bytes, reachedBytes: bytes, changedMs: nowMs, isOpen: false }
      const download = downloads.getOrInsert(target, { requestedMs: 0, grownMs: nowMs, fromRegistry })
      return partOf({ repository, kind: 'blobs', target }, download)
    })
    const manifests = names.map((target) =>
      partOf({ repository, kind: 'manifests', target }, { requestedMs: 0 }),
    )
    const tag = names.find((name) => !isDigest(name))
    return {
      registry,
      repository,
      tag,
      parts: new Map([...manifests, ...blobs]),
      summary: undefined,
      isRestored: true,
    }
  })
}

const declined = {
  path: '',
  status: 404,
  source: 'none',
  reason: 'Starling has restarted',
  reasonCode: 'shutdown',
  peers: [],
  bytes: 0,
  durationMs: 0,
  incomplete: false,
  from: 'containerd',
  client: undefined,
} as const
