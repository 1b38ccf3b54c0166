// Turns staged builds into entries, and chooses the nodes that take the first copies.

import { hash } from 'node:crypto'
import { StarlingError } from '../../core/errors.ts'
import { someOf } from '../../core/some-of.ts'
import { formatSize } from '../../core/units.ts'
import { orderAcrossZones } from '../../spread/plan/zone-order.ts'
import {
  type Build,
  buildFor,
  type DiskUsage,
  defaultCopies,
  defaultMaxDiskPercent,
  type Entry,
  isBuild,
  keyOf,
  maxImports,
  mergeEntries,
  overlaps,
  parseEntry,
  spareBytes,
} from './entries.ts'

/** Kubernetes limits a ConfigMap to 1 MiB. */
const maxRecordBytes = 1_000_000

export interface ImportNode {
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
}

export type NewBuild = Omit<Build, 'revision' | 'copies' | 'maxDiskPercent'>

export interface ImportTerms {
  readonly copies?: string | undefined
  readonly maxDisk?: number | undefined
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
    const entry = parseEntry({
      ...build,
      copies,
      maxDiskPercent: terms.maxDisk ?? last?.maxDiskPercent ?? defaultMaxDiskPercent,
      revision: nextRevision(build.name, [...known, ...declared], nowMs),
    })
    if (entry === undefined) {
      const hint = 'use a name with a registry host, and select a platform with --platform'
      throw new StarlingError('USAGE', `${build.name} has an unsupported name or list of platforms`, { hint })
    }
    declared.push(entry)
  }
  const merged = mergeEntries([...known, ...declared])
  const { length } = merged.filter(isBuild)
  const sizeBytes = merged.reduce((sum, one) => sum + keyOf(one).length + JSON.stringify(one).length, 0)
  if (length > current.length && (length > maxImports || sizeBytes > maxRecordBytes)) {
    throw new StarlingError(
      'USAGE',
      `the cluster would have ${length} imports in a list of ${sizeBytes} bytes, but the limits are ${maxImports} and ${maxRecordBytes}, so nothing was imported`,
      { hint: 'delete old ones with kubectl starling remove --all-tags REPOSITORY', reason: 'too-many' },
    )
  }
  return declared.filter(isBuild).filter((build) => merged.includes(build))
}

/**
 * Prefers nodes that can run the build, then other zones, then nodes that have it or its predecessor, which shares most layers.
 * @param staged the node that has received the archive
 * @throws StarlingError USAGE if no node can run it, NOT_FOUND if too few can keep a copy
 */
export function placeBuild(
  build: Build,
  nodes: readonly SurveyedNode[],
  { staged, copies: required }: ImportTerms & { readonly staged: string | undefined },
): string[] {
  const { name, digest, platforms, copies, sizeBytes, maxDiskPercent } = build
  const natives = nodes.filter(({ platform }) => buildFor([build], platform))
  if (natives.length === 0) {
    throw new StarlingError(
      'USAGE',
      `no reachable node can run ${name}, which is for ${platforms.join(', ')}, so nothing was imported`,
      {
        hint: `build it with --platform ${[...new Set(nodes.map(({ platform }) => platform))]}`,
        reason: 'other-platform',
      },
    )
  }
  const has = (node: SurveyedNode) => node.name === staged || node.pinned.includes(digest)
  const fits = (node: SurveyedNode) => has(node) || spareBytes(node.disk, maxDiskPercent) >= sizeBytes
  const preference = (node: SurveyedNode) =>
    node.pinned.includes(digest) ? 3 : has(node) ? 2 : Math.sign(node.pinned.length)
  const others = copies === 'all' ? [] : nodes.filter((node) => !natives.includes(node))
  const wanted = copies === 'all' ? natives.length : Number(copies)
  const chosen = [natives, others]
    .flatMap((group) => copyOrder(name, group.filter(fits), preference))
    .slice(0, wanted)
  if (chosen.length >= (required === undefined ? Math.min(wanted, nodes.length) : wanted))
    return chosen.map((node) => node.name).sort()
  const full = nodes.filter((node) => !fits(node)).map((node) => node.name)
  const hint =
    full.length === 0
      ? `lower --copies, because ${nodes.length} nodes are reachable`
      : `${formatSize(sizeBytes)} would raise disk usage above ${maxDiskPercent}% on ${someOf(full, 5)}; free disk space, lower --copies or raise --max-disk`
  throw new StarlingError(
    'NOT_FOUND',
    `only ${chosen.length} of ${wanted} copies of ${name} are possible, so nothing was imported`,
    { hint },
  )
}

/** Like `placeBuild` for each build, with the disk space that the earlier ones leave. */
export function placeBuilds(
  builds: readonly Build[],
  nodes: readonly SurveyedNode[],
  terms: Parameters<typeof placeBuild>[2],
): string[][] {
  let left = nodes
  return builds.map((build) => {
    const chosen = placeBuild(build, left, terms)
    left = left.map((node) => {
      const { name, disk, pinned } = node
      if (disk === undefined || !chosen.includes(name) || pinned.includes(build.digest)) return node
      const freeBytes = disk.freeBytes - build.sizeBytes
      return { ...node, disk: { ...disk, freeBytes }, pinned: [...pinned, build.digest] }
    })
    return chosen
  })
}
