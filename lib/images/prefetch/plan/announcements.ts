// A node announces "a pod of this workload has this build" as catalog marks, which every version replicates. A mark's text is
// hashed and its value has six bytes, so one announcement is split over nine marks.

import { hash } from 'node:crypto'
import type { CatalogMark } from '../../../base/core/cluster.ts'
import { type Digest, digestHex } from '../../../base/core/digest.ts'
import { type PrefetchCluster, prefetchMark } from './cluster.ts'

/** The limit for one node, workload and registry. */
const maxAnnouncements = 16
const partDigits = 12
const partCount = 9

/** The fields that end in `Id` are results of `shortId`. */
export interface UpdateAnnouncement {
  readonly registry: string
  readonly digest: Digest
  /** The pod's creation, by the clock of the API server. */
  readonly createdMs: number
  readonly revisionId: string
  readonly repositoryId: string
  /** The tag, if a node that has it does not pull it again. Otherwise the empty text. */
  readonly cachedTagId: string
}

export interface HeardAnnouncement extends UpdateAnnouncement {
  readonly peerId: string
}

export const shortId = (text: string) => hash('sha256', text).slice(0, 10)

const partMark = (workloadId: string, registry: string, slot: number, part: number) =>
  prefetchMark(registry, workloadId, `update ${slot} ${part}`)

export function announcementMarks(workloadId: string, all: readonly UpdateAnnouncement[]): CatalogMark[] {
  return [...Map.groupBy(all, ({ registry }) => registry)].flatMap(([registry, announcements]) =>
    announcements.slice(0, maxAnnouncements).flatMap((one, slot) => {
      const time = one.createdMs.toString(16).padStart(14, '0')
      const hex = digestHex(one.digest) + time + one.revisionId + one.repositoryId + one.cachedTagId
      return Array.from({ length: partCount }, (_, part) => ({
        ...partMark(workloadId, registry, slot, part),
        value: Number.parseInt(hex.slice(part * partDigits, (part + 1) * partDigits), 16),
      }))
    }),
  )
}

/** Skips an announcement that is incomplete, or whose parts are being replaced. */
export function readAnnouncements(
  workloadId: string,
  cluster: Pick<PrefetchCluster, 'registries' | 'marked'>,
): HeardAnnouncement[] {
  const heard: HeardAnnouncement[] = []
  for (const registry of cluster.registries()) {
    for (let slot = 0; slot < maxAnnouncements; slot++) {
      const read = (part: number) => cluster.marked(partMark(workloadId, registry, slot, part))
      if (read(0).length === 0) break
      const parts = Array.from({ length: partCount }, (_, part) =>
        read(part).map((one) => ({ part, ...one })),
      )
      for (const [peerId, own] of Map.groupBy(parts.flat(), (one) => one.peerId)) {
        if (own.length !== partCount || own.some(({ part }, index) => part !== index)) continue
        const hex = own.map(({ value }) => value.toString(16).padStart(partDigits, '0')).join('')
        heard.push({
          peerId,
          registry,
          digest: `sha256:${hex.slice(0, 64)}` as Digest,
          createdMs: Number.parseInt(hex.slice(64, 78), 16),
          revisionId: hex.slice(78, 88),
          repositoryId: hex.slice(88, 98),
          cachedTagId: hex.slice(98),
        })
      }
    }
  }
  return heard
}
