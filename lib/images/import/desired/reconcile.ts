/**
 * Compares the entries with one node's store and its view of the cluster, and returns that node's next changes.
 *
 * No node assigns work to another. If a build stays short of copies, every node that has space offers one. All nodes see the same
 * offers and sort them alike, so only the missing number of them start to copy.
 */

import {
  type Build,
  buildFor,
  type Entry,
  isBuild,
  keyOf,
  overlaps,
  type Removal,
  storedNamesOf,
} from '../../../base/archive/import-entries.ts'
import type { Digest } from '../../../base/core/digest.ts'
import type { DiskUsage } from '../../../base/core/disk-space.ts'
import { absenceMs, oldestAmong } from '../../copies/plan/long-lived.ts'
import {
  type ImportCluster,
  isCompleteHere,
  isObtainable,
  type Mark,
  type MarkKind,
  requiredBlobs,
} from './copies.ts'
import { copyOrder, haveAges, type ImportNode, withLongLived } from './placement.ts'
import { asOneBlob, type BuildBlob, DiskBudget } from './space.ts'

export const delaysMs = {
  /** Lets an announcement reach every node. */
  announcement: 5000,
  /** Lets a node that has just started announce its pins. */
  start: 15_000,
  /** The last copy does not wait for an absent node. */
  absence: absenceMs,
} as const

export interface LocalImports {
  /** The store's names, by their `canonicalName`. */
  readonly tags: ReadonlyMap<string, readonly { readonly name: string; readonly target: Digest }[]>
  readonly pins: readonly Build[]
}

/** The operator's placement of a new entry, which spares the delays. */
export type CopyRole = 'hold' | 'release'

export type Change =
  /** Both download what is missing. `pin` also sets the tag if `isTagged`. `isUpdate`: the tag exists, with any target. */
  | {
      readonly type: 'pin' | 'tag'
      readonly build: Build
      readonly isTagged: boolean
      readonly isUpdate: boolean
    }
  | { readonly type: 'unpin'; readonly build: Build }
  /** `digests` finds the copies that were pulled without the tag. */
  | ({ readonly type: 'remove'; readonly digests: readonly Digest[] } & Removal)

export interface NodeFacts {
  /** Merged. */
  readonly entries: readonly Entry[]
  /** The names whose removal this node has yet to apply, with the digests of their builds. */
  readonly removing: ReadonlyMap<string, readonly Digest[]>
  readonly local: LocalImports
  readonly cluster: ImportCluster
  readonly platform: string
  readonly disk: DiskUsage | undefined
  /** Undefined until the manifests of a build in `Plan.inspect` have been read. */
  readonly blobsOf: (build: Build) => readonly BuildBlob[] | undefined
  /** Whether the plugin may still be passing an entry to its first holders. */
  readonly isNew: (build: Build) => boolean
  /** By `keyOf`. */
  readonly roles: ReadonlyMap<string, CopyRole>
  /** Whether a change has just failed, so that another node should take the copy. */
  readonly isPaused: (change: Change) => boolean
  /** The `since` of the previous plan. */
  readonly since: ReadonlyMap<string, number>
  readonly nowMs: number
  readonly wallMs: number
}

/** Each duration is -1 while its condition is false. */
export interface BuildState {
  readonly build: Build
  /** The live nodes with a pinned copy. */
  readonly pinned: readonly string[]
  /** The peers that pin another build in its place. */
  readonly differing: readonly string[]
  /** The live nodes whose tag does not name the build. */
  readonly outdated: readonly string[]
  readonly differsMs: number
  /** The live nodes lack a blob of the build. */
  readonly lostMs: number
  readonly shortMs: number
  /** This node's tag does not name the build. */
  readonly outdatedMs: number
}

export interface Plan {
  /** The most urgent first. */
  readonly changes: Change[]
  /** The builds whose blobs the next plan should know. */
  readonly inspect: Build[]
  readonly marks: Mark[]
  readonly states: BuildState[]
  /** The time at which each current condition began. */
  readonly since: Map<string, number>
}

export function reconcile(facts: NodeFacts): Plan {
  const { entries, local, cluster, platform } = facts
  const plan: Plan = { changes: [], inspect: [], marks: [], states: [], since: new Map() }
  const budget = new DiskBudget(platform, facts.disk, cluster.isStored)
  const pinsByName = Map.groupBy(local.pins, ({ name }) => name)
  for (const [name, named] of Map.groupBy(entries, (entry) => entry.name)) {
    const builds = named.filter(isBuild)
    const pins = pinsByName.get(name) ?? []
    if (builds.length === 0) {
      const digests = facts.removing.get(name) ?? pins.map(({ digest }) => digest)
      if (pins.length > 0 || facts.removing.has(name))
        plan.changes.push(...named.map((removal) => ({ ...removal, type: 'remove', digests }) as const))
      continue
    }
    const own = buildFor(builds, platform)
    const states = builds.map((build) =>
      planBuild(build, { builds, pins, budget, isNative: build === own }, facts, plan),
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
  // A change without a download is quick, and a download may be racing against the loss of the last copy.
  const copies = new Map(plan.states.map(({ build, pinned }) => [build, pinned.length]))
  const delayOf = (change: Change) => ('isTagged' in change ? (copies.get(change.build) ?? 0) : -1)
  plan.changes.sort((a, b) => delayOf(a) - delayOf(b))
  return plan
}

/** With `all`, each node answers for its own copy. */
const minCopies = ({ copies }: Build) => (copies === 'all' ? 1 : Number(copies))

const covers = (pin: Build, { digest, via, platforms }: Build) =>
  pin.digest === digest && pin.via === via && platforms.every((one) => pin.platforms.includes(one))

interface NameFacts {
  readonly builds: readonly Build[]
  readonly pins: readonly Build[]
  readonly budget: DiskBudget
  /** This node's pods run this build of the name. */
  readonly isNative: boolean
}

function planBuild(
  build: Build,
  { builds, pins, budget, isNative }: NameFacts,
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
  const blobs = facts.blobsOf(build)
  const hasContent = isCompleteHere(build, blobs, cluster)
  const isIntact = hasContent && pins.some(({ digest }) => digest === build.digest)
  const isPinned = isIntact && pins.some((pin) => covers(pin, build))
  const pinned = [...marked('pinned'), ...(isPinned ? [self] : [])]
  const isAvailable = pinned.length > 0 || isObtainable(build, blobs, facts.platform, cluster)
  const lacking = minCopies(build) - pinned.length
  const isRequired = isEverywhere && isNative && !isPinned
  const shortMs = lasted('short', lacking > 0 || isRequired)
  const tagged = facts.local.tags.get(build.name) ?? []
  const pin = { type: 'pin', build, isTagged: isNative, isUpdate: isNative && tagged.length > 0 } as const
  // `isDamaged` accepts a copy in which any one platform is complete.
  if (lacking > 0 || (hasContent && build.platforms.length > 1)) plan.inspect.push(build)

  /** The number of copies that should exist by now. */
  function dueCopies(): number {
    const handicapMs = isNative ? 0 : delaysMs.start
    // Waiting for an absent node is too risky if the kubelet may delete the last copy.
    const isUrgent = !cluster.hasAbsentNodes || (pinned.length === 0 && hasContent)
    const urgentMs = lasted('urgent', lacking > 0 && isUrgent)
    const lastMs = lasted('last', pinned.length < 2 && minCopies(build) > 1)
    if (urgentMs >= delaysMs.start + handicapMs || shortMs >= delaysMs.absence + handicapMs)
      return minCopies(build)
    return lastMs >= handicapMs && !facts.isNew(build) ? 2 : 0
  }

  /** Offers a copy if one is due, and returns whether the offer is among the first. */
  function isElected(): boolean {
    const copying = marked('copying')
    const open = dueCopies() - pinned.length - copying.length
    const isOffered = open > 0 && (hasContent || budget.fits(build, blobs ?? asOneBlob(build), pin.isUpdate))
    const offeredMs = lasted('offered', isOffered)
    if (offeredMs >= 0) announce('offered')
    if (offeredMs < delaysMs.announcement) return false
    const taken = new Set([...pinned, ...copying].map(({ name }) => name))
    const offers = [self, ...marked('offered').filter(({ name }) => !taken.has(name))]
    const holders = cluster.holders(build, requiredBlobs(build, blobs))
    const preference = ({ name }: ImportNode) => (taken.has(name) ? 2 : Number(holders.includes(name)))
    const order = copyOrder(build.name, [...pinned, ...copying, ...offers], preference).filter(
      ({ name }) => !taken.has(name),
    )
    return withLongLived(order, open, [...pinned, ...copying], facts.wallMs).includes(self)
  }

  const hasBegun = lacking > 0 && facts.since.has(`copying ${key}`)
  const takesCopy =
    !isPinned &&
    isAvailable &&
    !facts.isPaused(pin) &&
    (role === 'hold' || isRequired || hasBegun || isElected())
  const lacksName = isPinned && storedNamesOf(build).some((name) => !tagged.some((one) => one.name === name))
  const isOutdated = isNative && (lacksName || tagged.some(({ target }) => target !== build.digest))
  if (isOutdated) announce('outdated')
  if (!hasContent && (takesCopy || plan.since.has(`offered ${key}`)))
    budget.reserve(build, blobs ?? asOneBlob(build))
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
    const isOldest = oldestAmong(haveAges(pinned) ? pinned : [])
    // The first node of the order is first in every view, so differing views cannot release all pins.
    const isLast =
      isSurplus &&
      copyOrder(build.name, pinned, (node) => Number(isOldest(node))).indexOf(self) >= minCopies(build)
    if (lasted('surplus', isLast) >= delaysMs.absence || (isSurplus && role === 'release'))
      plan.changes.push({ type: 'unpin', build })
  }

  const names = new Set(pinned.map(({ name }) => name))
  const differing = marked('keeps').flatMap(({ name }) => (names.has(name) ? [] : name))
  return {
    build,
    pinned: [...names].sort(),
    differing,
    outdated: [...marked('outdated'), ...(isOutdated ? [self] : [])].map(({ name }) => name).sort(),
    differsMs: lasted('differs', differing.length > 0),
    lostMs: lasted('lost', !isAvailable),
    shortMs,
    outdatedMs: lasted('outdated', isOutdated),
  }
}
