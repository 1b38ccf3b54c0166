/**
 * The desired state of imports is a set of entries, which only the operator declares. Merging is commutative and idempotent, so the
 * order in which a node learns them does not matter, and an old or incomplete list removes nothing.
 */
import { hash } from 'node:crypto'
import { type Digest, isDigest } from '../core/digest.ts'
import { isObject } from '../core/is-object.ts'
import { bestFor, formatPlatform, type Platform, parsePlatform } from '../core/platform.ts'
import { canonicalName, formatReference, parseReference, tryParseReference } from '../core/reference.ts'

export const maxImports = 1000
/** Older removals are forgotten. */
export const maxRemovals = 1000
export const defaultCopies = '2'
const maxPlatforms = 64
const maxSpellings = 8
const maxRevision = 2 ** 52

interface NameRevision {
  /** The fully qualified reference, in the cluster's spelling. */
  readonly name: string
  /** The time in Unix milliseconds, raised if necessary to exceed the name's earlier revisions. */
  readonly revision: number
}

/** Ends every earlier import of a name. */
export interface Removal extends NameRevision {
  /** The nodes only unpin the image. */
  readonly keepsImage?: true
}

/** Defines a name for some platforms. */
export interface Build extends NameRevision {
  readonly digest: Digest
  /** Empty if the image runs anywhere. */
  readonly platforms: readonly string[]
  readonly sizeBytes: number
  /** A number, or `all`. */
  readonly copies: string
  readonly maxDiskPercent: number
  /** The mirrored repository under which nodes copy a `localhost` image. */
  readonly via?: string
  /** The archive's other spellings of the name, under which nodes store it too. */
  readonly spellings?: readonly string[]
}

export type Entry = Build | Removal

export const isBuild = (entry: Entry): entry is Build => 'digest' in entry
export const isCopies = (text: string): boolean => /^(?:all|[1-9]\d{0,4})$/.test(text)

/** Identifies an entry by its content. It is also the entry's key in the ConfigMap, so all versions must agree on it. */
export function keyOf(entry: Entry): string {
  const fields = Object.keys(entry).filter((field) => field !== 'spellings')
  return hash('sha256', JSON.stringify(entry, fields.sort())).slice(0, 20)
}

/** The names under which a node stores a build for its pods. */
export const storedNamesOf = ({ name, spellings = [] }: Build): string[] => [name, ...spellings]

/** The name under which peers serve a build. */
export function sourceOf({ name, via, digest }: Pick<Build, 'name' | 'via' | 'digest'>) {
  const { registry, repository } = parseReference(via ?? name)
  return { registry, repository, digest }
}

/** Returns undefined for an invalid value, and drops unknown fields. */
export function parseEntry(value: unknown): Entry | undefined {
  if (!isObject(value)) return undefined
  const { name, revision, digest, platforms, sizeBytes, copies, maxDiskPercent, via, spellings } = value
  if (!isFullName(name) || !isCount(revision, maxRevision)) return undefined
  const reference = parseReference(name)
  if ((reference.tag === undefined) === (reference.digest === undefined)) return undefined
  // A build that has lost its digest must not become a removal.
  if (Object.keys(value).length === 2) return { name, revision }
  if (Object.keys(value).length === 3 && value.keepsImage === true)
    return { name, revision, keepsImage: true }
  const isValid =
    typeof digest === 'string' &&
    isDigest(digest) &&
    (reference.digest ?? digest) === digest &&
    Array.isArray(platforms) &&
    platforms.length <= maxPlatforms &&
    platforms.every((one) => typeof one === 'string' && one.length <= 64) &&
    isCount(sizeBytes, Number.MAX_SAFE_INTEGER) &&
    typeof copies === 'string' &&
    isCopies(copies) &&
    isCount(maxDiskPercent, 100) &&
    (via === undefined || isFullName(via)) &&
    (spellings === undefined || areSpellings(spellings, name))
  if (!isValid) return undefined
  return {
    name,
    revision,
    digest,
    platforms,
    sizeBytes,
    copies,
    maxDiskPercent,
    ...(via && { via }),
    ...(spellings && { spellings }),
  }
}

/** Returns the valid entries of a list. */
export function parseEntryList(values: unknown): Entry[] {
  return Array.isArray(values) ? values.flatMap((value) => parseEntry(value) ?? []) : []
}

function isFullName(value: unknown): value is string {
  const reference = typeof value === 'string' ? tryParseReference(value) : undefined
  return reference !== undefined && formatReference(reference) === value
}

function areSpellings(value: unknown, name: string): value is string[] {
  return (
    Array.isArray(value) &&
    value.length <= maxSpellings &&
    value.every((one) => typeof one === 'string' && canonicalName(one) === name)
  )
}

function isCount(value: unknown, max: number): value is number {
  return typeof value === 'number' && Number.isInteger(value) && value >= 0 && value <= max
}

/** Returns the entries in force, newest first. A build stays until later ones cover all its platforms. */
export function mergeEntries(entries: readonly Entry[]): Entry[] {
  // Migration: versions up to 0.11.0 saved an entry without its spellings, so the complete entry precedes that copy.
  const rankOf = (entry: Entry) => `${keyOf(entry)} ${'spellings' in entry ? 0 : 1}`
  const sorted = entries.toSorted((a, b) => b.revision - a.revision || (rankOf(a) < rankOf(b) ? -1 : 1))
  const covered = new Map<string, ReadonlySet<string> | 'all'>()
  let removals = 0
  return sorted.filter((entry) => {
    const later = covered.get(entry.name) ?? new Set<string>()
    if (later === 'all') return false
    const platforms = isBuild(entry) ? entry.platforms : []
    covered.set(entry.name, platforms.length === 0 ? 'all' : new Set([...later, ...platforms]))
    if (!isBuild(entry)) return ++removals <= maxRemovals
    return platforms.length === 0 || platforms.some((platform) => !later.has(platform))
  })
}

/** Whether two builds compete for a platform. */
export function overlaps(a: readonly string[], b: readonly string[]): boolean {
  return a.length === 0 || b.length === 0 || a.some((platform) => b.includes(platform))
}

/** Selects the build that a machine runs, from those of one name, newest first. */
export function buildFor<T extends Pick<Build, 'platforms'>>(
  builds: readonly T[],
  machine: string,
): T | undefined {
  const parse = (text: string) => [parsePlatform(text)].filter((one) => typeof one === 'object')
  const images = builds.flatMap((build) =>
    build.platforms.flatMap(parse).map((platform) => ({ build, platform })),
  )
  const [host] = parse(machine)
  // WebAssembly runs on any node with a suitable runtime.
  const isPortable = ({ platforms }: T) => platforms.every((one) => /\/wasm(?:32|64)?$/.test(one))
  return (host && bestFor(images, host)?.build) ?? builds.find(isPortable)
}

/** Skips attestations, whose platform is `unknown/unknown`. */
export function platformsOf(images: readonly { readonly platform: Platform | undefined }[]): string[] {
  return [
    ...new Set(
      images.flatMap(({ platform }) =>
        platform === undefined || platform.os === 'unknown' ? [] : formatPlatform(platform),
      ),
    ),
  ]
}
