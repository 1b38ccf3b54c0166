// The record of a kept image. It is a label of each copy in the store, and travels in the requests between nodes.

import { hash } from 'node:crypto'
import { type Digest, isDigest } from './digest.ts'
import { StarlingError } from './errors.ts'
import type { ImageTarget, Labels, StoredBlob } from './image-writer.ts'
import { isObject } from './is-object.ts'
import type { BlobName } from './lookup.ts'
import { isUserId } from './pods.ts'
import { isRegistryHost, isRepository, isTag } from './reference.ts'
import { sharedText } from './shared-list.ts'

/** The containerd namespace of kept copies. Neither CRI nor Docker reads it. */
export const keptNamespace = 'starling-keep'
/** A `KeptCopy` as JSON. */
export const keptLabel = 'starling.io/kept'
/** With these, a record stays below containerd's limit of 4,096 bytes for a label. */
export const maxKeptTags = 16
/** The `users` of a `KeptCopy`, which have their own label because of that limit. */
const usersLabel = 'starling.io/kept-users'
export const maxKeptUsers = 120
/** The default and the highest value of `keepUsed.maxPerNode`. */
export const defaultCopyLimit = 2000
export const highestCopyLimit = 12_000
const maxNameLength = 512
const maxPathLength = 5
const maxTimeMs = 2 ** 47

export interface KeptTag {
  readonly tag: string
  /** When the tag was last known to name this build. It orders the builds of a tag. */
  readonly atMs: number
}

/** A namespace that has run a build. */
export interface KeptUser {
  /** See `userIdOf`. */
  readonly id: string
  /** A time at which the namespace existed. `PodUsers` chooses it. */
  readonly lastUsedMs: number
}

/** One platform of one build in one repository. All times are in Unix milliseconds. */
export interface KeptImage extends BlobName {
  /** The manifests below an index, ending with that of the platform. */
  readonly path: readonly Digest[]
  readonly tags: readonly KeptTag[]
  /** When a node last began to use the build. It orders a repository's builds, and never falls, or two could displace each other. */
  readonly sinceMs: number
  /** 0 if no container is known to have used it. */
  readonly lastUsedMs: number
  /** It did not come from its registry. */
  readonly isImport: boolean
  /** The most recent first. Absent if there is none. */
  readonly users?: readonly KeptUser[]
}

/** The setting that requires a copy, and whose budget it uses. */
export type KeepReason = 'use' | 'rule'

export interface KeptCopy extends KeptImage {
  readonly reason: KeepReason
  /** The end of its lease, at which containerd deletes it, even without Starling. */
  readonly untilMs: number
  /** Identifies the set of its masked blobs. Absent if there is none. Any other value makes the node rewrite the copy. */
  readonly masks?: string
}

/** The reasons why an image has too few copies. */
export const shortages = ['no-space', 'copy-limit', 'incomplete', 'other-zones', 'no-node'] as const
export type Shortage = (typeof shortages)[number]

/** The reasons why an image has lost its last copy. */
export const lossCauses = ['displaced', 'no-space', 'copy-limit', 'nodes-gone'] as const
export type LossCause = (typeof lossCauses)[number]

export interface KeptBlob extends StoredBlob {
  readonly labels: Labels
  /** The store may use the data that it already has. Otherwise only a download adds the blob. */
  readonly isLocal: boolean
  /** No pull may reuse the stored blob. */
  readonly isMasked?: boolean
  /** Many copies have the blob, and its former form stays in the store until all of them have been converted. */
  readonly isCommon?: boolean
  /** Throws if the data does not match the digest. */
  read(): AsyncIterable<Uint8Array>
}

/** Writes kept copies. All methods can throw StarlingError STORE_UNAVAILABLE or DISK_FULL. */
export interface KeptStore {
  /**
   * Stores or renews a copy under `keptName` and exactly these tags. A failed first attempt leaves nothing. A newer build can appear
   * during the download, so `tags` is called afterwards.
   * @throws StarlingError NOT_FOUND if `isRenewal` is set and the copy has been removed meanwhile
   */
  save(
    copy: KeptCopy,
    content: {
      target: ImageTarget
      blobs: readonly KeptBlob[]
      tags: () => readonly string[]
      isRenewal?: boolean
    },
  ): Promise<void>
  /** Deletes copies, and frees their disk space before it resolves. */
  release(images: readonly KeptImage[]): Promise<void>
  /** Deletes a damaged blob from its copies, so that a pull or `save` downloads it again. */
  discard(digest: Digest, copies: readonly KeptCopy[]): Promise<void>
  /** Deletes the remains of interrupted copies, and of those whose name another tool has deleted. */
  sweep(): Promise<void>
  close(): void
}

export const removedMeanwhile = (copy: KeptImage) =>
  new StarlingError('NOT_FOUND', `the kept copy of ${keptName(copy)} has been removed`)

export const manifestOf = ({ digest, path }: Pick<KeptImage, 'digest' | 'path'>): Digest =>
  path.at(-1) ?? digest
export const tagNameOf = ({ registry, repository }: KeptImage, tag: string) =>
  `${registry}/${repository}:${tag}`

/** Identifies a kept image, and names its copy in the store. A name with a digest defines no tag. */
export function keptName(image: KeptImage): string {
  return `${tagNameOf(image, `starling-kept-${manifestOf(image).slice(7, 19)}`)}@${image.digest}`
}

/** A short form of `keptName`. */
export const keptId = (image: KeptImage): string => hash('sha256', keptName(image)).slice(0, 32)

/** Combines two records of one image. It is commutative and idempotent, so requests may repeat or cross. */
export function mergeKept(a: KeptImage, b: KeptImage = a): KeptImage {
  const { registry, repository, digest, path } = a
  const newestFirst = [...a.tags, ...b.tags].sort((x, y) => y.atMs - x.atMs || (x.tag < y.tag ? -1 : 1))
  const distinct = [...Map.groupBy(newestFirst, ({ tag }) => tag).values()].flatMap((all) => all[0] ?? [])
  return {
    registry,
    repository,
    digest,
    path,
    tags: distinct.slice(0, maxKeptTags),
    sinceMs: Math.max(a.sinceMs, b.sinceMs),
    lastUsedMs: Math.max(a.lastUsedMs, b.lastUsedMs),
    isImport: a.isImport && b.isImport,
    ...latestUsers([...(a.users ?? []), ...(b.users ?? [])]),
  }
}

/**
 * Keeps each user's last use, and drops the oldest users beyond the limit.
 * @param exempt these users stay and do not count, so the result may not fit into a label
 */
export function latestUsers(
  all: readonly KeptUser[],
  exempt?: ReadonlySet<string>,
): Pick<KeptImage, 'users'> {
  const sorted = all.toSorted((x, y) => y.lastUsedMs - x.lastUsedMs || (x.id < y.id ? -1 : 1))
  let others = 0
  const users = [...Map.groupBy(sorted, ({ id }) => id)]
    .filter(([id]) => exempt?.has(id) || ++others <= maxKeptUsers)
    .map(([id, [last]]) => ({ id, lastUsedMs: last?.lastUsedMs ?? 0 }))
  return users.length === 0 ? {} : { users }
}

const isTime = (value: unknown): value is number =>
  Number.isInteger(value) && (value as number) >= 0 && (value as number) < maxTimeMs
const isKeptUser = (value: unknown): value is KeptUser =>
  isObject(value) && isUserId(value.id) && isTime(value.lastUsedMs)
const isKeptTag = (value: unknown): value is KeptTag =>
  isObject(value) && typeof value.tag === 'string' && isTag(value.tag) && isTime(value.atMs)

/** Returns undefined for an invalid value, and drops unknown fields. */
export function parseKeptImage(value: unknown): KeptImage | undefined {
  if (!isObject(value)) return undefined
  const { registry, repository, digest, path, tags, sinceMs, lastUsedMs, isImport } = value
  const isValid =
    typeof registry === 'string' &&
    typeof repository === 'string' &&
    registry.length + repository.length <= maxNameLength &&
    isRegistryHost(registry) &&
    isRepository(repository) &&
    isDigest(digest) &&
    Array.isArray(path) &&
    path.length <= maxPathLength &&
    path.every(isDigest) &&
    Array.isArray(tags) &&
    tags.length <= maxKeptTags &&
    tags.every(isKeptTag) &&
    isTime(sinceMs) &&
    isTime(lastUsedMs) &&
    typeof isImport === 'boolean'
  if (!isValid) return undefined
  const users = latestUsers(Array.isArray(value.users) ? value.users.filter(isKeptUser) : [])
  const known = tags.map(({ tag, atMs }) => ({ tag, atMs }))
  const name = {
    registry: sharedText(registry),
    repository: sharedText(repository),
    digest: sharedText(digest),
  }
  return { ...name, path, tags: known, sinceMs, lastUsedMs, isImport, ...users }
}

/** The labels that `keptCopyOf` reads. */
export function keptLabels({ users, ...copy }: KeptCopy): Record<string, string> {
  const text = users?.map(({ id, lastUsedMs }) => `${id}:${lastUsedMs}`).join(' ')
  // After a rollback, 0.16.0 would delete a copy that it knows to be of a used import.
  const origin = copy.isImport && copy.reason === 'use' && { isImport: false, isUsedImport: true }
  return { [keptLabel]: JSON.stringify({ ...copy, ...origin }), ...(text && { [usersLabel]: text }) }
}

/** Reads the record from a name's labels. */
export function keptCopyOf(labels: Labels): KeptCopy | undefined {
  const text = labels[keptLabel]
  if (text === undefined) return undefined
  try {
    const value = JSON.parse(text)
    const pairs = labels[usersLabel]?.split(' ').map((pair) => pair.split(':'))
    const image = parseKeptImage({
      ...value,
      isImport: value.isUsedImport ?? value.isImport,
      users: pairs?.map(([id, time]) => ({ id, lastUsedMs: Number(time) })),
    })
    if (image === undefined || !isTime(value.untilMs)) return undefined
    const masks = typeof value.masks === 'string' && { masks: value.masks }
    return { ...image, reason: value.reason === 'rule' ? 'rule' : 'use', untilMs: value.untilMs, ...masks }
  } catch {
    return undefined
  }
}

/** A container's use of an image. */
export interface ImageUse {
  readonly namespace: string
  /** A name in that namespace, or the digest of the image or of its configuration. */
  readonly image: string
  /** From the kubelet's labels on the container. */
  readonly pod?: { readonly namespace: string; readonly name: string; readonly uid: string } | undefined
  /** The pod's `userIdOf`, and each `registry/repository` that it names. */
  readonly user?: { readonly id: string; readonly repositories: readonly string[] } | undefined
  /** The time for that user's record, if it differs from `lastUsedMs`. */
  readonly userMs?: number
  readonly sinceMs: number
  readonly lastUsedMs: number
  /** The container's pod has ended. */
  readonly isEnded?: boolean
}

/** The state of a node's containers. */
export interface UseReport {
  /** A listing has failed, so further images may be in use, and the kubelet may be able to collect others. */
  readonly isPartial?: boolean
  readonly current: readonly ImageUse[]
  /** The containers that were created since the last report, which may be gone already. */
  readonly started: readonly ImageUse[]
  /** The namespace from which a kubelet collects unused images, except for the targets that are pinned. */
  readonly collected: { readonly namespace: string; readonly pinned: readonly string[] } | undefined
}
