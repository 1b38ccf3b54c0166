// Turns staged builds into entries, and chooses the nodes that take the first copies.

import { hash } from 'node:crypto'
import {
  type Build,
  buildFor,
  defaultCopies,
  type Entry,
  isBuild,
  keyOf,
  maxImports,
  mergeEntries,
  overlaps,
  parseEntry,
} from '../../../base/archive/import-entries.ts'
import { advice } from '../../../base/core/advice.ts'
import type { Digest } from '../../../base/core/digest.ts'
import { type DiskLimits, type DiskUsage, diskLimits } from '../../../base/core/disk-space.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import { someOf } from '../../../base/core/some-of.ts'
import { formatSize } from '../../../base/core/units.ts'
import { type AgedNode, longLivedAmong } from '../../copies/plan/long-lived.ts'
import { orderAcrossZones } from '../../copies/plan/zone-order.ts'
import { type BundledTag, refuseBundled } from './bundles.ts'
import { type BuildBlob, blobsOf, DiskBudget, platformFor } from './space.ts'

/** Kubernetes limits a ConfigMap to 1 MiB. */
const maxRecordBytes = 1_000_000

export interface ImportNode extends AgedNode {
  readonly name: string
  readonly zone: string
}

/** A reachable node's own description. */
export interface SurveyedNode extends ImportNode {
  readonly platform: string
  readonly disk: DiskUsage | undefined
  /** Its entries of the surveyed names. */
  readonly entries: readonly Entry[]
  /** The digests that it has pinned under those names. */
  readonly pinned: readonly string[]
  /** Those names that its distribution would restore. A node of 0.16.0 reports none. */
  readonly bundled?: readonly BundledTag[]
}

export type NewBuild = Omit<Build, 'revision' | 'copies' | 'maxDiskPercent'>

export interface ImportTerms {
  readonly copies?: string | undefined
  readonly maxDisk?: number | undefined
  /** They apply to a new name without `maxDisk`. */
  readonly limits?: DiskLimits
}

/** The order in which nodes take copies of a name, which every node computes alike. It alternates between zones. */
export function copyOrder<T extends ImportNode>(
  name: string,
  nodes: readonly T[],
  preference: (node: T) => number = () => 0,
): T[] {
  const ranked = nodes
    .map((node) => ({
      node,
      zone: node.zone,
      peerId: hash('sha256', `${name} ${node.name}`),
      isReachable: true,
    }))
    .sort((a, b) => preference(b.node) - preference(a.node) || (a.peerId < b.peerId ? -1 : 1))
  return orderAcrossZones(ranked, new Set()).map(({ node }) => node)
}

/** Takes the first `count` nodes. If none of them or of the `holders` is long-lived, the first such node replaces the last. */
export function withLongLived<T extends ImportNode>(
  order: readonly T[],
  count: number,
  holders: readonly T[],
  wallMs: number,
): T[] {
  const chosen = order.slice(0, count)
  const all = [...holders, ...order]
  if (count < 1 || !haveAges(all)) return chosen
  const isLongLived = longLivedAmong(all, wallMs)
  const anchor = [...holders, ...chosen].some(isLongLived) ? undefined : order.find(isLongLived)
  return anchor === undefined ? chosen : chosen.with(-1, anchor)
}

/** A member record that would be too large omits the age, and the order then ignores all ages. */
export const haveAges = (nodes: readonly ImportNode[]): boolean =>
  nodes.every(({ createdMs }) => createdMs !== undefined)

export function nextRevision(name: string, known: readonly Entry[], nowMs: number): number {
  return known.reduce(
    (next, one) => (one.name === name ? Math.max(next, one.revision + 1) : next),
    Math.floor(nowMs),
  )
}

/**
 * Creates the entries of an import, in which later archives replace earlier ones. Omitted terms are those of the name's last import.
 * @throws StarlingError USAGE
 */
export function declareBuilds(
  builds: readonly NewBuild[],
  terms: ImportTerms,
  known: readonly Entry[],
  nowMs: number,
): Build[] {
  const current = mergeEntries(known).filter(isBuild)
  const declared: Entry[] = []
  for (const build of builds) {
    const named = current.filter(({ name }) => name === build.name)
    const last = named.find(({ platforms }) => overlaps(platforms, build.platforms)) ?? named[0]
    const copies = terms.copies ?? last?.copies ?? defaultCopies
    if (build.via !== undefined && copies !== 'all') {
      throw new StarlingError(
        'USAGE',
        `other nodes cannot pull ${build.name}, because localhost is never mirrored`,
        {
          hint: 'tag the image for another registry, or add --copies all',
        },
      )
    }
    // Pods may still use the spelling of an earlier archive.
    const namesakes = [...named, ...builds.filter(({ name }) => name === build.name)]
    const spellings = [...new Set(namesakes.flatMap((one) => one.spellings ?? []))]
    const entry = parseEntry({
      ...build,
      ...(spellings.length > 0 && { spellings }),
      copies,
      maxDiskPercent: terms.maxDisk ?? last?.maxDiskPercent ?? (terms.limits ?? diskLimits()).admit,
      revision: nextRevision(build.name, [...known, ...declared], nowMs),
    })
    if (entry === undefined) {
      const hint = 'use a name with a registry host, and select a platform with --platform'
      throw new StarlingError('USAGE', `${build.name} has an unsupported name or list of platforms`, { hint })
    }
    declared.push(entry)
  }
  const merged = mergeEntries([...known, ...declared])
  checkLimits(merged, current.length)
  return declared.filter(isBuild).filter((build) => merged.includes(build))
}

/**
 * Returns the entries in force that the ConfigMap lacks.
 * @throws StarlingError USAGE
 */
export function missingEntries(recorded: readonly Entry[], known: readonly Entry[]): Entry[] {
  const keys = new Set(recorded.map(keyOf))
  const merged = mergeEntries([...recorded, ...known])
  checkLimits(merged, mergeEntries(recorded).filter(isBuild).length)
  return merged.filter((entry) => !keys.has(keyOf(entry)))
}

function checkLimits(merged: readonly Entry[], buildsBefore: number): void {
  const { length } = merged.filter(isBuild)
  const sizeBytes = merged.reduce((sum, one) => sum + keyOf(one).length + JSON.stringify(one).length, 0)
  if (length > buildsBefore && (length > maxImports || sizeBytes > maxRecordBytes)) {
    throw new StarlingError(
      'USAGE',
      `the cluster would have ${length} imports in a list of ${sizeBytes} bytes, but the limits are ${maxImports} and ${maxRecordBytes}, so nothing was imported`,
      { hint: `delete old ones with ${advice.plugin('remove --all-tags REPOSITORY')}`, reason: 'too-many' },
    )
  }
}

/** The parts of a build, and the nodes that have them. */
export interface BuildSpread {
  readonly blobs: readonly (BuildBlob & { readonly holders: readonly string[] })[]
  /** The nodes that have the build's tag, with any target. */
  readonly tagged: readonly string[]
}

export interface PlacementTerms extends ImportTerms {
  /** The node that has received the archives. See `withoutStaged`. */
  readonly staged: string | undefined
}

/**
 * Describes the receiving node as it was before the archives, because it deletes the images that other nodes keep.
 * @param fresh the blobs that the archives have added to its store
 */
export function withoutStaged<T extends BuildSpread>(
  { builds, nodes }: { readonly builds: readonly T[]; readonly nodes: readonly SurveyedNode[] },
  receiver: string | undefined,
  fresh: ReadonlySet<Digest>,
): { builds: T[]; nodes: SurveyedNode[] } {
  const sizes = new Map(
    builds.flatMap(({ blobs }) => blobs.map((one) => [one.digest, one.sizeBytes] as const)),
  )
  const freshBytes = fresh.values().reduce((sum, digest) => sum + (sizes.get(digest) ?? 0), 0)
  const before = (blob: BuildSpread['blobs'][number]) =>
    fresh.has(blob.digest) ? { ...blob, holders: blob.holders.filter((name) => name !== receiver) } : blob
  return {
    builds: builds.map((build) => ({ ...build, blobs: build.blobs.map(before) })),
    nodes: nodes.map((node) =>
      node.name === receiver && node.disk !== undefined
        ? { ...node, disk: { ...node.disk, freeBytes: node.disk.freeBytes + freshBytes } }
        : node,
    ),
  }
}

interface PlacementCandidate extends SurveyedNode {
  readonly budget: DiskBudget
}

/**
 * Chooses the holders of each build in turn, with the disk space that the earlier ones leave.
 * @throws StarlingError USAGE if no node can run a build or a bundle would replace it, NOT_FOUND if too few can keep a copy
 */
export function placeBuilds(
  builds: readonly (BuildSpread & { readonly build: Build })[],
  nodes: readonly SurveyedNode[],
  terms: PlacementTerms,
): string[][] {
  // A repair has no archive, and declares the build that is already in force.
  for (const { build, blobs } of terms.staged === undefined ? [] : builds) {
    const natives = nodes.filter(({ platform }) => buildFor([build], platform))
    refuseBundled(build.name, new Set(blobs.map(({ digest }) => digest)), natives)
  }
  const holders = new Map(
    builds.flatMap(({ blobs }) => blobs.map((blob) => [blob.digest, new Set(blob.holders)] as const)),
  )
  const candidates = nodes.map((node) => {
    const isStored = (digest: Digest) => holders.get(digest)?.has(node.name) === true
    return { ...node, budget: new DiskBudget(node.platform, node.disk, isStored) }
  })
  // The receiver's copy saves a transfer, but a bundle must not end up there as a whole.
  return builds.map(({ build, ...spread }, index) =>
    placeBuild(build, spread, candidates, index === 0 ? terms : { ...terms, staged: undefined }),
  )
}

/**
 * Prefers nodes that can run the build, then other zones, then nodes that have it or must download it anyway, and then those with
 * the most space left. An autoscaler removes empty nodes first, so one copy goes to a long-lived node.
 */
function placeBuild(
  build: Build,
  { blobs, tagged }: BuildSpread,
  nodes: readonly PlacementCandidate[],
  { staged, copies: required }: PlacementTerms,
): string[] {
  const { name, digest, platforms, copies, maxDiskPercent } = build
  const natives = new Set(nodes.filter(({ platform }) => buildFor([build], platform)))
  if (natives.size === 0) {
    throw new StarlingError(
      'USAGE',
      `no reachable node can run ${name}, which is for ${platforms.join(', ')}, so nothing was imported`,
      {
        hint: `build it with --platform ${[...new Set(nodes.map(({ platform }) => platform))]}`,
        reason: 'other-platform',
      },
    )
  }
  const pinsName = ({ entries, pinned }: PlacementCandidate) =>
    entries.some((one) => isBuild(one) && one.name === name && pinned.includes(one.digest))
  const isUpdate = (node: PlacementCandidate) =>
    natives.has(node) && (tagged.includes(node.name) || pinsName(node))
  const fits = (node: PlacementCandidate) =>
    node.pinned.includes(digest) || node.budget.fits(build, blobs, isUpdate(node))
  const rankOf = (node: PlacementCandidate) =>
    [isUpdate(node), pinsName(node), node.name === staged, node.pinned.includes(digest)].lastIndexOf(true)
  const ranked = nodes.filter(fits).map((node) => ({
    node,
    rank: rankOf(node),
    leftBytes: node.budget.leftBytes(build, blobs),
  }))
  const compare = (a: (typeof ranked)[number], b: typeof a) => a.rank - b.rank || a.leftBytes - b.leftBytes
  // Equal nodes get the same preference, so that the name decides between them.
  const preferences = new Map<PlacementCandidate, number>()
  let preference = 0
  for (const [index, one] of ranked.sort(compare).entries()) {
    preference += Math.sign(compare(one, ranked[index - 1] ?? one))
    preferences.set(one.node, preference)
  }
  const able = [...preferences.keys()]
  const others = copies === 'all' ? [] : able.filter((node) => !natives.has(node))
  const wanted = copies === 'all' ? natives.size : Number(copies)
  const order = [able.filter((node) => natives.has(node)), others].flatMap((group) =>
    copyOrder(name, group, (node) => preferences.get(node) ?? 0),
  )
  const chosen = withLongLived(order, wanted, [], build.revision)
  if (chosen.length >= (required === undefined ? Math.min(wanted, nodes.length) : wanted)) {
    for (const node of chosen) node.budget.reserve(build, blobs)
    for (const { budget, platform } of nodes.filter(isUpdate))
      budget.reserve(build, blobsOf(blobs, platformFor(build, platform)))
    return chosen.map((node) => node.name).sort()
  }
  const full = nodes.filter((node) => !preferences.has(node))
  const needs = full.map((node) => `${node.name} (${formatSize(node.budget.neededBytes(build, blobs))})`)
  const hint =
    full.length === 0
      ? `lower --copies, because ${nodes.length} nodes are reachable`
      : `the unpacked image would raise disk usage above ${maxDiskPercent}% on ${someOf(needs, 5)}; free disk space, lower --copies or raise --max-disk`
  throw new StarlingError(
    'NOT_FOUND',
    `only ${chosen.length} of ${wanted} copies of ${name} are possible, so nothing was imported`,
    { hint },
  )
}
