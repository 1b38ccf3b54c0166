// Plans one node's copy of one imported build.
//
// No node assigns work to another. If a build stays short of copies, every node that has space announces an offer. All nodes see the same
// offers and sort them alike, so only the missing number of them start to copy. The announcements are the marks in lib/CATALOG.md.

import { type Build, keyOf, storedNamesOf } from '../../../base/archive/import-entries.ts'
import { oldestAmong } from '../../copies/plan/long-lived.ts'
import { isCompleteHere, isObtainable, type MarkKind, requiredBlobs } from './copies.ts'
import { copyOrder, haveAges, type ImportNode, withLongLived } from './placement.ts'
import { type BuildState, delaysMs, type NodeFacts, type Plan } from './plan.ts'
import { asOneBlob, type DiskBudget } from './space.ts'

/** The copies that the nodes arrange together. With `all`, each node also takes its own. */
export const minCopies = ({ copies }: Build): number => (copies === 'all' ? 1 : Number(copies))

/** Whether a local pin holds a build with all of its platforms. */
const covers = (pin: Build, { digest, via, platforms }: Build) =>
  pin.digest === digest && pin.via === via && platforms.every((one) => pin.platforms.includes(one))

const namesOf = (items: readonly { readonly name: string }[]) => items.map(({ name }) => name)

/** The facts about the build's name. */
interface NameFacts {
  /** Its current builds. */
  readonly builds: readonly Build[]
  /** This node's pins of it, including those of earlier builds. */
  readonly pins: readonly Build[]
  readonly budget: DiskBudget
  /** This node's pods run the planned build, and not one for another platform. */
  readonly isNative: boolean
}

/** The conditions whose duration is tracked from one plan to the next. */
type Condition =
  'short' | 'urgent' | 'last' | 'offered' | 'copying' | 'surplus' | 'differs' | 'lost' | 'outdated'

export class BuildPlanner {
  readonly #build: Build
  readonly #name: NameFacts
  readonly #facts: NodeFacts
  readonly #plan: Plan
  readonly #key: string
  readonly #blobs
  /** The local store has the complete build, with or without a pin. */
  readonly #hasContent: boolean
  readonly #isPinned: boolean
  /** The live nodes with a pinned copy, including this one. */
  readonly #pinned: readonly ImportNode[]
  /** The number of missing copies. It is negative if the build has too many. */
  readonly #lacking: number
  /** The build must be on every node that runs it, and so on this one. */
  readonly #needsOwnCopy: boolean

  /** @param plan receives the changes, the marks and the times of the conditions */
  constructor(build: Build, name: NameFacts, facts: NodeFacts, plan: Plan) {
    this.#build = build
    this.#name = name
    this.#facts = facts
    this.#plan = plan
    this.#key = keyOf(build)
    this.#blobs = facts.blobsOf(build)
    this.#hasContent = isCompleteHere(build, this.#blobs, facts.cluster)
    this.#isPinned = this.#hasContent && name.pins.some((pin) => covers(pin, build))
    this.#pinned = this.#marked('pinned').concat(this.#isPinned ? facts.cluster.self : [])
    this.#lacking = minCopies(build) - this.#pinned.length
    this.#needsOwnCopy = build.copies === 'all' && name.isNative
  }

  /** Call this once. */
  run(): BuildState {
    const [build, plan] = [this.#build, this.#plan]
    const { cluster, local, platform } = this.#facts
    const { isNative, budget } = this.#name
    const isAvailable = this.#pinned.length > 0 || isObtainable(build, this.#blobs, platform, cluster)
    const shortMs = this.#lasted('short', this.#lacking > 0 || (this.#needsOwnCopy && !this.#isPinned))
    // The store counts an image as intact if any one platform is complete, so only the list of blobs can show that another is missing.
    if (this.#lacking > 0 || (this.#hasContent && build.platforms.length > 1)) plan.inspect.push(build)

    const tags = local.tags.get(build.name) ?? []
    const pin = { type: 'pin', build, isTagged: isNative, isUpdate: isNative && tags.length > 0 } as const
    const takesCopy =
      !this.#isPinned && isAvailable && !this.#facts.isPaused(pin) && this.#shouldCopy(shortMs, pin.isUpdate)
    const lacksName = this.#isPinned && storedNamesOf(build).some((name) => !namesOf(tags).includes(name))
    const isOutdated = isNative && (lacksName || tags.some(({ target }) => target !== build.digest))
    if (isOutdated) this.#announce('outdated')
    // An offer reserves its space too, so that this node offers no more builds than fit together.
    if (!this.#hasContent && (takesCopy || plan.since.has(this.#sinceKey('offered'))))
      budget.reserve(build, this.#blobs ?? asOneBlob(build))
    if (this.#lasted('copying', takesCopy) >= 0) {
      this.#announce('copying')
      plan.changes.push(pin)
    } else if (isOutdated && isAvailable) plan.changes.push({ ...pin, type: 'tag' })

    if (this.#isPinned) {
      this.#announce('pinned')
      this.#announce('keeps')
      if (this.#shouldUnpin()) plan.changes.push({ type: 'unpin', build })
    }

    const pinned = new Set(namesOf(this.#pinned))
    const differing = namesOf(this.#marked('keeps')).filter((name) => !pinned.has(name))
    return {
      build,
      pinned: [...pinned].sort(),
      differing,
      outdated: namesOf(this.#marked('outdated').concat(isOutdated ? cluster.self : [])).sort(),
      differsMs: this.#lasted('differs', differing.length > 0),
      lostMs: this.#lasted('lost', !isAvailable),
      shortMs,
      outdatedMs: this.#lasted('outdated', isOutdated),
    }
  }

  /** Whether this node should take a copy. It needs no election if it must have one, or has already begun a missing one. */
  #shouldCopy(shortMs: number, isUpdate: boolean): boolean {
    if (this.#facts.roles.get(this.#key) === 'hold' || this.#needsOwnCopy) return true
    const hasBegun = this.#lacking > 0 && this.#facts.since.has(this.#sinceKey('copying'))
    return hasBegun || this.#offer(this.#dueCopies(shortMs), isUpdate)
  }

  /**
   * The number of copies that should exist by now. A missing copy is not replaced immediately, because its node may only be restarting.
   * @param shortMs the time for which copies have been missing
   */
  #dueCopies(shortMs: number): number {
    const wanted = minCopies(this.#build)
    const copies = this.#pinned.length
    // A node that cannot run the build waits longer, so that the nodes that can run it get the copies.
    const extraMs = this.#name.isNative ? 0 : delaysMs.start
    // Waiting is useless if no node is absent, and too risky if the kubelet may delete the last, unpinned copy.
    const isUrgent = !this.#facts.cluster.hasAbsentNodes || (copies === 0 && this.#hasContent)
    const urgentMs = this.#lasted('urgent', this.#lacking > 0 && isUrgent)
    const lastCopyMs = this.#lasted('last', copies < 2 && wanted > 1)
    if (urgentMs >= delaysMs.start + extraMs || shortMs >= delaysMs.absence + extraMs) return wanted
    // A second copy waits for no absent node.
    return lastCopyMs >= extraMs && !this.#facts.isNew(this.#build) ? 2 : 0
  }

  /** Offers a copy if one is due and fits. Returns whether this node has won the election among all offers. */
  #offer(dueCopies: number, isUpdate: boolean): boolean {
    const [build, blobs] = [this.#build, this.#blobs]
    const { cluster, wallMs } = this.#facts
    const settled = [...this.#pinned, ...this.#marked('copying')]
    const vacancies = dueCopies - settled.length
    const isOffered =
      vacancies > 0 &&
      (this.#hasContent || this.#name.budget.fits(build, blobs ?? asOneBlob(build), isUpdate))
    const offeredMs = this.#lasted('offered', isOffered)
    if (isOffered) this.#announce('offered')
    if (offeredMs < delaysMs.announcement) return false

    const settledNames = new Set(namesOf(settled))
    const isCandidate = ({ name }: ImportNode) => !settledNames.has(name)
    const offers = [cluster.self, ...this.#marked('offered').filter(isCandidate)]
    const holders = cluster.holders(build, requiredBlobs(build, blobs))
    // The order alternates between zones, so the settled nodes must come first. Next come the nodes that need no download.
    const preference = (node: ImportNode) => (isCandidate(node) ? Number(holders.includes(node.name)) : 2)
    const candidates = copyOrder(build.name, [...settled, ...offers], preference).filter(isCandidate)
    return withLongLived(candidates, vacancies, settled, wallMs).includes(cluster.self)
  }

  /** Whether this node should give up its pin, because the build has too many copies. */
  #shouldUnpin(): boolean {
    const [build, pinned] = [this.#build, this.#pinned]
    // Builds with the same index share one pin, which the other build may still need.
    const isShared = this.#name.builds.some((other) => other !== build && other.digest === build.digest)
    if (this.#lacking >= 0 || this.#needsOwnCopy || isShared) return false
    const isOldest = oldestAmong(haveAges(pinned) ? pinned : [])
    // The first node of the order is first in every view that contains it, so differing views cannot release all pins.
    const order = copyOrder(build.name, pinned, (node) => Number(isOldest(node)))
    const surplusMs = this.#lasted('surplus', order.indexOf(this.#facts.cluster.self) >= minCopies(build))
    return surplusMs >= delaysMs.absence || this.#facts.roles.get(this.#key) === 'release'
  }

  /** Returns the time for which a condition has held, or -1 if it is false. A condition that a plan does not report as true begins again. */
  #lasted(condition: Condition, isTrue: boolean): number {
    if (!isTrue) return -1
    const { since, nowMs } = this.#facts
    const key = this.#sinceKey(condition)
    const sinceMs = since.get(key) ?? nowMs
    this.#plan.since.set(key, sinceMs)
    return nowMs - sinceMs
  }

  #sinceKey(condition: Condition): string {
    return `${condition} ${this.#key}`
  }

  /** The other live nodes that announce a mark of this build. */
  #marked(kind: MarkKind): readonly ImportNode[] {
    return this.#facts.cluster.marked({ kind, build: this.#build })
  }

  #announce(kind: MarkKind): void {
    this.#plan.marks.push({ kind, build: this.#build })
  }
}
