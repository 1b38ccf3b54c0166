/**
 * Compares the entries with one node's store and its view of the cluster, and returns that node's next changes.
 *
 * No node assigns work to another. If a build stays short of copies, every node that has space offers one. All nodes see the same
 * offers and sort them alike, so only the missing number of them start to copy.
 */
import type { Digest } from '../../core/digest.ts'
import {
  type Build,
  buildFor,
  type DiskUsage,
  type Entry,
  isBuild,
  keyOf,
  overlaps,
  spareBytes,
} from './entries.ts'
import { copyOrder, type ImportNode } from './placement.ts'

export const delaysMs = {
  /** Lets an announcement reach every node. */
  announcement: 5000,
  /** Lets a node that has just started announce its pins. */
  start: 15_000,
  /** Lets an absent node restart, or a partition heal, before its copies are replaced. */
  absence: 180_000,
} as const

/** A node's announcements about a build. `keeps` stands for a pin of any build with the same name and platforms. */
export type MarkKind = 'pinned' | 'copying' | 'offered' | 'keeps'

export interface Mark {
  readonly kind: MarkKind
  readonly build: Build
}

export interface ImportCluster {
  readonly self: ImportNode
  /** The other live nodes. */
  readonly peers: readonly ImportNode[]
  /** Some member is down, and may return with its copies. */
  readonly hasAbsentNodes: boolean
  /** The names of the live nodes that have the build, pinned or not. */
  holders(build: Build): readonly string[]
  /** The other live nodes that announce a mark. */
  marked(mark: Mark): readonly ImportNode[]
  /** Whether the local copy lacks a blob, or has a corrupt one. */
  isDamaged(build: Build): boolean
}

export interface LocalImports {
  /** The targets of the store's names. */
  readonly tags: ReadonlyMap<string, Digest>
  readonly pins: readonly Build[]
}

/** The operator's placement of a new entry, which spares the delays. */
export type CopyRole = 'hold' | 'release'

export type Change =
  /** Both download what is missing. `pin` also sets the tag if `isTagged`. */
  | { readonly type: 'pin' | 'tag'; readonly build: Build; readonly isTagged: boolean }
  | { readonly type: 'unpin'; readonly build: Build }
  | { readonly type: 'remove'; readonly name: string }

export interface NodeFacts {
  /** Merged. */
  readonly entries: readonly Entry[]
  /** The names whose removal this node has yet to apply. */
  readonly removing: ReadonlySet<string>
  readonly local: LocalImports
  readonly cluster: ImportCluster
  readonly platform: string
  readonly disk: DiskUsage | undefined
  /** By `keyOf`. */
  readonly roles: ReadonlyMap<string, CopyRole>
  /** Whether a change has just failed, so that another node should take the copy. */
  readonly isPaused: (change: Change) => boolean
  /** The `since` of the previous plan. */
  readonly since: ReadonlyMap<string, number>
  readonly nowMs: number
}

/** Each duration is -1 while its condition is false. */
export interface BuildState {
  readonly build: Build
  /** The live nodes with a pinned copy. */
  readonly pinned: readonly string[]
  /** The peers that pin another build in its place. */
  readonly differing: readonly string[]
  readonly differsMs: number
  /** No live node has the build. */
  readonly lostMs: number
  readonly shortMs: number
  /** This node's tag does not name the build. */
  readonly outdatedMs: number
}

export interface Plan {
  readonly changes: Change[]
  readonly marks: Mark[]
  readonly states: BuildState[]
  /** The time at which each current condition began. */
  readonly since: Map<string, number>
}

export function reconcile(facts: NodeFacts): Plan {
  const { entries, local, cluster, platform } = facts
  const plan: Plan = { changes: [], marks: [], states: [], since: new Map() }
  const pinsByName = Map.groupBy(local.pins, ({ name }) => name)
  for (const [name, named] of Map.groupBy(entries, (entry) => entry.name)) {
    const builds = named.filter(isBuild)
    const pins = pinsByName.get(name) ?? []
    if (builds.length === 0) {
      if (pins.length > 0 || facts.removing.has(name)) plan.changes.push({ type: 'remove', name })
      continue
    }
    const own = buildFor(builds, platform)
    const states = builds.map((build) =>
      planBuild(build, { builds, pins, isNative: build === own }, facts, plan),
    )
    plan.states.push(...states)
    const isReplaced = ({ build, pinned, outdatedMs }: BuildState) =>
      outdatedMs < 0 && pinned.length >= Math.min(minCopies(build), cluster.peers.length + 1)
    for (const pin of pins) {
      const successors = states.filter(({ build }) => overlaps(build.platforms, pin.platforms))
      if (!builds.some(({ digest }) => digest === pin.digest) && successors.every(isReplaced))
        plan.changes.push({ type: 'unpin', build: pin })
    }
  }
  return plan
}

/** With `all`, each node answers for its own copy. */
const minCopies = ({ copies }: Build) => (copies === 'all' ? 1 : Number(copies))

const covers = (pin: Build, { digest, via, platforms }: Build) =>
  pin.digest === digest && pin.via === via && platforms.every((one) => pin.platforms.includes(one))

interface NameFacts {
  readonly builds: readonly Build[]
  readonly pins: readonly Build[]
  /** This node's pods run this build of the name. */
  readonly isNative: boolean
}

function planBuild(
  build: Build,
  { builds, pins, isNative }: NameFacts,
  facts: NodeFacts,
  plan: Plan,
): BuildState {
  const { cluster, nowMs } = facts
  const { self } = cluster
  const key = keyOf(build)
  const lasted = (condition: string, isTrue: boolean): number => {
    if (!isTrue) return -1
    const sinceMs = facts.since.get(`${condition} ${key}`) ?? nowMs
    plan.since.set(`${condition} ${key}`, sinceMs)
    return nowMs - sinceMs
  }
  const marked = (kind: MarkKind) => cluster.marked({ kind, build })
  const announce = (kind: MarkKind) => plan.marks.push({ kind, build })

  const role = facts.roles.get(key)
  const isEverywhere = build.copies === 'all'
  const isIntact = pins.some(({ digest }) => digest === build.digest) && !cluster.isDamaged(build)
  const isPinned = isIntact && pins.some((pin) => covers(pin, build))
  const pinned = [...marked('pinned'), ...(isPinned ? [self] : [])]
  const holders = cluster.holders(build)
  const hasContent = isIntact || holders.includes(self.name)
  const isAvailable = hasContent || holders.length > 0
  const lacking = minCopies(build) - pinned.length
  const isRequired = isEverywhere && isNative && !isPinned
  const shortMs = lasted('short', lacking > 0 || isRequired)
  const pin = { type: 'pin', build, isTagged: isNative } as const

  /** Offers a copy if one is due, and returns whether the offer is among the first. */
  function isElected(): boolean {
    const copying = marked('copying')
    const open = lacking - copying.length
    // Waiting for an absent node is too risky if the kubelet may delete the last copy.
    const isUrgent = !cluster.hasAbsentNodes || (pinned.length === 0 && hasContent)
    const handicapMs = isNative ? 0 : delaysMs.start
    const isDue =
      lasted('urgent', lacking > 0 && isUrgent) >= delaysMs.start + handicapMs ||
      shortMs >= delaysMs.absence + handicapMs
    const fits = hasContent || spareBytes(facts.disk, build.maxDiskPercent) >= build.sizeBytes
    const offeredMs = lasted('offered', open > 0 && isDue && fits)
    if (offeredMs >= 0) announce('offered')
    if (offeredMs < delaysMs.announcement) return false
    const taken = new Set([...pinned, ...copying].map(({ name }) => name))
    const offers = [self, ...marked('offered').filter(({ name }) => !taken.has(name))]
    const preference = ({ name }: ImportNode) => (taken.has(name) ? 2 : Number(holders.includes(name)))
    return copyOrder(build.name, [...pinned, ...copying, ...offers], preference)
      .filter(({ name }) => !taken.has(name))
      .slice(0, open)
      .includes(self)
  }

  const hasBegun = lacking > 0 && facts.since.has(`copying ${key}`)
  const takesCopy =
    !isPinned &&
    isAvailable &&
    !facts.isPaused(pin) &&
    (role === 'hold' || isRequired || hasBegun || isElected())
  const tagged = facts.local.tags.get(build.name)
  const isOutdated = isNative && tagged !== build.digest && (tagged !== undefined || isPinned)
  if (lasted('copying', takesCopy) >= 0) {
    announce('copying')
    plan.changes.push(pin)
  } else if (isOutdated && isAvailable) plan.changes.push({ ...pin, type: 'tag' })

  if (isPinned) {
    announce('pinned')
    announce('keeps')
    // Builds with the same index share one pin.
    const isShared = builds.some((other) => other !== build && other.digest === build.digest)
    const isSurplus = lacking < 0 && !(isEverywhere && isNative) && !isShared
    // The first node of the order is first in every view, so differing views cannot release all pins.
    const isLast = isSurplus && copyOrder(build.name, pinned).indexOf(self) >= minCopies(build)
    if (lasted('surplus', isLast) >= delaysMs.absence || (isSurplus && role === 'release'))
      plan.changes.push({ type: 'unpin', build })
  }

  const names = new Set(pinned.map(({ name }) => name))
  const differing = marked('keeps').flatMap(({ name }) => (names.has(name) ? [] : name))
  return {
    build,
    pinned: [...names].sort(),
    differing,
    differsMs: lasted('differs', differing.length > 0),
    lostMs: lasted('lost', !isAvailable),
    shortMs,
    outdatedMs: lasted('outdated', isOutdated),
  }
}

/** The text that identifies a mark in the catalog. It omits the revision, so that a pin counts for any import of the same build. */
export function markText({ kind, build: { name, platforms, digest } }: Mark): string {
  return `import ${kind} ${name} ${platforms.toSorted()} ${kind === 'keeps' ? '' : digest}`
}
