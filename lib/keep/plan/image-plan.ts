// Compares one local image with the policy and with the cluster's copies, and returns this node's next steps.

import { isDeepStrictEqual } from 'node:util'
import { absenceMs } from '../../copies/plan/long-lived.ts'
import { type KeptCopy, type KeptImage, mergeKept } from '../../core/kept-image.ts'
import { copyMark, isNewestBuild, type KeepCluster, type KeepNode, tagMark, userMark } from './cluster.ts'
import { keeperOrder } from './placement.ts'
import { type KeepPolicy, type KeepTerms, resolutionMs, termsOf } from './policy.ts'

/** A keeper that restarts within 30 s announces its copies within this time, which still leaves time to replace one in a minute. */
export const restartMs = 40_000

export interface KeptImageFacts {
  /** The merge of `copy`, `wanted` and the requests of peers. */
  readonly image: KeptImage
  /** This node's copy, with the result of `LocalImages.tagsOf`. */
  readonly held:
    | { copy: KeptCopy; tags: readonly string[]; taken: readonly string[]; isIntact: boolean }
    | undefined
  /** The image as this node's containers and names show it. */
  readonly wanted: KeptImage | undefined
}

export interface KeepFacts {
  readonly policy: KeepPolicy
  readonly cluster: KeepCluster
  readonly nowMs: number
  readonly wallMs: number
}

/** The state between two plans. Its times are monotonic. */
export interface ImageTimers {
  readonly keepers: number
  /** A missing keeper may return until then. */
  readonly waitsUntilMs: number
  /** The time at which a surplus or damaged copy goes. */
  readonly releaseAtMs: number
}

export interface ImagePlan {
  readonly timers: ImageTimers
  readonly terms: KeepTerms | undefined
  readonly keepers: readonly KeepNode[]
  readonly isSurplus: boolean
  readonly change: 'release' | { readonly copy: KeptCopy; readonly tags: readonly string[] } | undefined
  /** The image lacks a copy, and this node has to find its keeper. */
  readonly isShort: boolean
  /** The keepers that lack this node's last use or tags. */
  readonly outdated: readonly KeepNode[]
}

export const shownTags = (image: KeptImage, cluster: KeepCluster): string[] =>
  image.tags.flatMap((one) => (isNewestBuild(image, one, cluster) ? one.tag : [])).sort()

export function planImage(facts: KeptImageFacts, node: KeepFacts, before: ImageTimers): ImagePlan {
  const { image, held, wanted } = facts
  const { policy, cluster, nowMs, wallMs } = node
  const { self } = cluster
  const terms = termsOf(policy, image, wallMs)
  if (terms === undefined) {
    const mayHaveRule = policy.awaitsRules && held?.copy.reason === 'rule' && held.copy.untilMs > wallMs
    const change = held === undefined || mayHaveRule ? undefined : 'release'
    return { timers: before, terms, keepers: [], isSurplus: false, change, isShort: false, outdated: [] }
  }
  const peers = cluster.marked(copyMark(image)).filter((one) => one.node.peerId !== self.peerId)
  const others = [...new Set(peers.map((one) => one.node))]
  const keepers = keeperOrder(held?.isIntact ? [self, ...others] : others)
  const isSurplus = keepers.indexOf(self) >= terms.copies
  // A damaged copy would keep its corrupt blob from being pulled again.
  const lifeMs = held?.isIntact === false ? restartMs : isSurplus ? absenceMs : Infinity
  const timers = {
    keepers: keepers.length,
    waitsUntilMs: keepers.length < before.keepers ? nowMs + restartMs : before.waitsUntilMs,
    releaseAtMs: lifeMs === Infinity ? lifeMs : Math.min(before.releaseAtMs, nowMs + lifeMs),
  }
  const isResponsible = keepers.length === 0 ? held === undefined : keepers[0] === self
  return {
    timers,
    terms,
    keepers,
    isSurplus,
    change: nowMs >= timers.releaseAtMs ? 'release' : updateOf(facts, terms, node),
    isShort: isResponsible && keepers.length < terms.copies && cluster.nodes(image.registry).length > 0,
    outdated: peers.flatMap(({ node: keeper, value }) => {
      const tagTime = (tag: string) =>
        cluster.marked(tagMark(image, tag)).find((one) => one.node.peerId === keeper.peerId)?.value
      const userTime = (id: string) =>
        cluster.marked(userMark(image, id)).find((one) => one.node.peerId === keeper.peerId)?.value
      return wanted !== undefined &&
        (hasNews(wanted, value, tagTime, node) || hasNewUser(wanted, userTime, policy))
        ? keeper
        : []
    }),
  }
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

function hasNewUser(
  { users = [] }: KeptImage,
  userTime: (id: string) => number | undefined,
  policy: KeepPolicy,
): boolean {
  return users.some(({ id, lastUsedMs }) => lastUsedMs >= (userTime(id) ?? -Infinity) + resolutionMs(policy))
}

function updateOf({ image, held }: KeptImageFacts, terms: KeepTerms, node: KeepFacts): ImagePlan['change'] {
  if (!held?.isIntact) return undefined
  const { copy } = held
  const { reason, untilMs } = terms
  const tags = shownTags(image, node.cluster).filter((tag) => !held.taken.includes(tag))
  const tagTime = (tag: string) => copy.tags.find((one) => one.tag === tag)?.atMs
  const isDue =
    reason !== copy.reason ||
    Math.abs(untilMs - copy.untilMs) >= resolutionMs(reason === 'use' ? node.policy : { used: undefined }) ||
    hasNews(image, copy.lastUsedMs, tagTime, node) ||
    hasNewUser(image, (id) => copy.users?.find((one) => one.id === id)?.lastUsedMs, node.policy) ||
    !isDeepStrictEqual(tags, held.tags)
  return isDue ? { copy: { ...mergeKept(image), reason, untilMs }, tags } : undefined
}
