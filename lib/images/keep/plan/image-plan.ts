// Compares one local image with the policy and with the cluster's copies, and returns this node's next steps.

import { isDeepStrictEqual } from 'node:util'
import { type KeptCopy, type KeptImage, manifestOf, mergeKept } from '../../../base/core/kept-image.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import { absenceMs } from '../../copies/plan/long-lived.ts'
import {
  copyMark,
  isNewestBuild,
  type KeepCluster,
  type KeepNode,
  type reportersOf,
  runningMark,
  tagMark,
  userMark,
} from './cluster.ts'
import { type ImageMemory, nextMemory, restartMs } from './memory.ts'
import { keeperOrder } from './placement.ts'
import {
  type KeepPolicy,
  type KeepTerms,
  lastTermsOf,
  lease,
  marginMs,
  type RegistryState,
  resolutionMs,
} from './policy.ts'
import type { Standing } from './value.ts'

export interface KeptImageFacts {
  /** The merge of `copy`, `wanted` and the requests of peers. */
  readonly image: KeptImage
  /** This node's copy, with the result of `LocalImages.tagsOf`, and the masks that it should have. */
  readonly held:
    | {
        copy: KeptCopy
        tags: readonly string[]
        taken: readonly string[]
        isIntact: boolean
        masks?: string | undefined
      }
    | undefined
  /** The image as this node's containers and names show it. */
  readonly wanted: KeptImage | undefined
  /** A container of this node runs it. */
  readonly runsHere?: boolean
  /** This node needs the space of its copy. */
  readonly isMoving?: boolean
}

export interface KeepFacts {
  readonly policy: KeepPolicy
  readonly cluster: KeepCluster
  readonly reporters: ReturnType<typeof reportersOf>
  /** Undefined while it is being checked. */
  readonly registryOf: (image: KeptImage) => RegistryState | undefined
  /** False while this node cannot list its containers. */
  readonly isUseKnown: boolean
  readonly nowMs: number
  readonly wallMs: number
}

export interface ImagePlan {
  readonly memory: ImageMemory
  readonly terms: KeepTerms | undefined
  readonly keepers: readonly KeepNode[]
  readonly standing: Standing
  /** Unlike `standing`, it is false if the fact is unknown. */
  readonly isRunning: boolean
  /** `release` ends a copy that the cluster does not want, and `spare` one that another keeper must confirm to have. */
  readonly change:
    | 'release'
    | 'spare'
    | { readonly copy: KeptCopy; readonly tags: readonly string[] }
    | undefined
  /** The image lacks a copy, and this node has to find its keeper. */
  readonly isShort: boolean
  /** The keepers that lack this node's last use or tags, or a user that it knows. */
  readonly outdated: readonly KeepNode[]
}

export const shownTags = (image: KeptImage, cluster: KeepCluster): string[] =>
  image.tags.flatMap((one) => (isNewestBuild(image, one, cluster) ? one.tag : [])).sort()

export function planImage(facts: KeptImageFacts, node: KeepFacts, before: ImageMemory): ImagePlan {
  const { image, held, wanted } = facts
  const { cluster, nowMs } = node
  const { self } = cluster
  const peers = cluster.marked(copyMark(image)).filter((one) => one.node.peerId !== self.peerId)
  const others = [...new Set(peers.map((one) => one.node))]
  const keepers = keeperOrder(held?.isIntact ? [self, ...others] : others)
  const runners = cluster.marked(runningMark(image)).map((one) => one.node.peerId)
  const seen = {
    keepers: keepers.map(({ peerId }) => peerId),
    runners: [...runners, ...unreportedUsers(image, node)],
    reporters: node.reporters(image.registry).peers,
  }
  const memory = nextMemory(before, seen, nowMs)
  const isRunning = facts.runsHere === true || runners.length > 0
  const mayRun = isRunning || nowMs < memory.mayRunUntilMs || seen.runners.length > 0
  const { terms, isMaintained } = termsFor(facts, node, keepers.length, mayRun)
  const precedingCopies = held?.isIntact ? keepers.indexOf(self) : keepers.length
  const isSurplus = terms !== undefined && precedingCopies >= terms.copies
  const role = isSurplus ? 'surplus' : others.length > 0 ? 'second' : 'last'
  const standing = { role, isRunning: mayRun, isUnsure: nowMs < memory.absentUntilMs } as const
  const common = { terms, keepers, standing, isRunning }
  if (terms === undefined)
    return { ...common, memory, change: held && 'release', isShort: false, outdated: [] }
  const releaseAtMs =
    held && isSurplus
      ? Math.min(before.releaseAtMs, nowMs + (held.isIntact ? absenceMs : restartMs))
      : Infinity
  const isResponsible = keepers.length === 0 || keepers[0] === self
  const lacksCopy = keepers.length < terms.copies && isMaintained
  return {
    ...common,
    memory: { ...memory, releaseAtMs },
    change: nowMs >= releaseAtMs ? 'spare' : updateOf(facts, terms, node),
    isShort:
      isResponsible &&
      (lacksCopy || (facts.isMoving === true && role === 'last')) &&
      cluster.nodes(image.registry).length > 0,
    outdated: peers.flatMap(({ node: keeper, value }) => {
      const tagTime = (tag: string) =>
        cluster.marked(tagMark(image, tag)).find((one) => one.node.peerId === keeper.peerId)?.value
      const userTime = (id: string) =>
        cluster.marked(userMark(image, id)).find((one) => one.node.peerId === keeper.peerId)?.value
      return (wanted && hasNews(wanted, value, tagTime, node)) || hasNewUser(image, userTime) ? keeper : []
    }),
  }
}

/** A copy outlasts its period until its registry works. If `isMaintained`, a missing copy is replaced. */
function termsFor({ image, held }: KeptImageFacts, node: KeepFacts, keepers: number, mayRun: boolean) {
  const { policy } = node
  if (policy.awaitsRules && held?.copy.reason === 'rule' && !policy.isExcluded(image)) {
    const terms: KeepTerms = { reason: 'rule', copies: keepers + 1, crossZones: true, untilMs: Infinity }
    return { terms, isMaintained: false }
  }
  const terms = lastTermsOf(policy, image)
  if (terms === undefined || terms.untilMs > node.wallMs) return { terms, isMaintained: true }
  if (held === undefined) return { terms: undefined, isMaintained: false }
  const registry = node.registryOf(image)
  const hasEnded = registry === 'up' && node.isUseKnown && !mayRun
  return { terms: hasEnded ? undefined : terms, isMaintained: registry !== undefined && registry !== 'up' }
}

/** A node that cannot list its containers may be running any recently used image that it has. */
function unreportedUsers(image: KeptImage, { policy, cluster, reporters, wallMs }: KeepFacts): PeerId[] {
  const { peers, areAll } = reporters(image.registry)
  if (areAll || image.lastUsedMs + marginMs(policy) < wallMs) return []
  return cluster.holders(image, [manifestOf(image)]).filter((peerId) => !peers.has(peerId))
}

/** Every pull can raise the time of a tag, so that counts only while another build competes for the tag. */
function hasNews(
  image: KeptImage,
  lastUsedMs: number,
  tagTime: (tag: string) => number | undefined,
  { policy, cluster }: KeepFacts,
): boolean {
  const stepMs = resolutionMs(policy)
  if (image.lastUsedMs >= lastUsedMs + stepMs) return true
  return image.tags.some(({ tag, atMs }) => {
    const knownMs = tagTime(tag)
    if (knownMs === undefined) return true
    if (atMs <= knownMs) return false
    // A note changes only when its tag moves.
    return (
      cluster.notedMs(image, tag) === atMs ||
      cluster.builds(image, tag).some((digest) => digest !== image.digest)
    )
  })
}

/** `PodUsers` limits how often a user's time changes. Any change may be the first use by a later namespace of the same name. */
function hasNewUser({ users = [] }: KeptImage, userTime: (id: string) => number | undefined): boolean {
  return users.some(({ id, lastUsedMs }) => lastUsedMs > (userTime(id) ?? -Infinity))
}

function updateOf({ image, held }: KeptImageFacts, terms: KeepTerms, node: KeepFacts): ImagePlan['change'] {
  if (held === undefined) return undefined
  const { copy } = held
  if (!held.isIntact || held.masks !== copy.masks) return { copy, tags: held.tags }
  const { reason } = terms
  const untilMs = node.wallMs + lease.durationMs
  const tags = shownTags(image, node.cluster).filter((tag) => !held.taken.includes(tag))
  const tagTime = (tag: string) => copy.tags.find((one) => one.tag === tag)?.atMs
  const isDue =
    reason !== copy.reason ||
    untilMs - copy.untilMs >= lease.renewalMs ||
    hasNews(image, copy.lastUsedMs, tagTime, node) ||
    hasNewUser(image, (id) => copy.users?.find((one) => one.id === id)?.lastUsedMs) ||
    !isDeepStrictEqual(tags, held.tags)
  return isDue ? { copy: { ...mergeKept(image), reason, untilMs }, tags } : undefined
}
