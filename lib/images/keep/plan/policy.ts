// The only rule for "is this image kept, and on which terms?".

import type { KeepConfig, KeepUsedConfig } from '../../../base/core/config.ts'
import type { DiskLimits } from '../../../base/core/disk-space.ts'
import type { KeepReason, KeptImage } from '../../../base/core/kept-image.ts'
import { isUnderPrefix } from '../../../base/core/prefixes.ts'

const maxResolutionMs = 6 * 3_600_000

/** The lease of a copy is the last resort for a node from which Starling is gone. Each rewrite renews it. */
export const lease = { durationMs: 365 * 86_400_000, renewalMs: 30 * 86_400_000 }

/** `none`: containerd has no host for the registry. `down` also covers a registry that Starling cannot reach. */
export type RegistryState = 'up' | 'down' | 'none'

export interface KeepPolicy {
  readonly used: KeepUsedConfig | undefined
  readonly rules: KeepConfig | undefined
  readonly diskLimits: DiskLimits
  /** Limits the node's memory, and the time for which each of containerd's garbage collections blocks its pulls. */
  readonly maxCopies: number
  /** The node has yet to learn the rules of its servers. */
  readonly awaitsRules: boolean
  /** Whether the image must not be shared, or has the copies of a declared import. */
  isExcluded(image: KeptImage): boolean
  /** Whether the image's repository has a declared import. */
  hasImports(image: KeptImage): boolean
}

export interface KeepTerms {
  readonly reason: KeepReason
  readonly copies: number
  readonly crossZones: boolean
  /** The end of the period. A rule has none. */
  readonly untilMs: number
}

/** A copy's last use is updated at this interval, because each update reaches every node. It may lag by twice as much. */
export function resolutionMs({ used }: Pick<KeepPolicy, 'used'>): number {
  return Math.ceil(Math.min(maxResolutionMs, (used?.periodMs ?? Infinity) / 32))
}

/** Two last uses within this time may both stand for an image that is running now. */
export const marginMs = (policy: Pick<KeepPolicy, 'used'>) => 3 * resolutionMs(policy)

/** The end of the period that follows a use. */
export function expiryOf(used: KeepUsedConfig, lastUsedMs: number): number {
  return Math.ceil(lastUsedMs + used.periodMs + 2 * resolutionMs({ used }))
}

/** @param unknownBytes stands in for a budget that is unset, or is a share of a disk that the node cannot measure */
export function budgetsOf({ used, rules }: KeepPolicy, diskBytes: number | undefined, unknownBytes: number) {
  const budget = used?.budget ?? { bytes: unknownBytes }
  const shareOf = (percent: number) => (diskBytes ? Math.floor((diskBytes * percent) / 100) : unknownBytes)
  return {
    use: 'bytes' in budget ? budget.bytes : shareOf(budget.percent),
    rule: rules?.budgetBytes ?? unknownBytes,
  }
}

export function ruleFor({ rules }: KeepPolicy, name: Pick<KeptImage, 'registry' | 'repository'>) {
  return rules?.rules.find(({ images }) => isUnderPrefix([images], name.registry, name.repository))
}

/** Returns undefined if the image needs no copy. */
export function termsOf(policy: KeepPolicy, image: KeptImage, wallMs: number): KeepTerms | undefined {
  const terms = lastTermsOf(policy, image)
  return terms !== undefined && terms.untilMs > wallMs ? terms : undefined
}

/** Like `termsOf`, but also returns terms whose period has ended. */
export function lastTermsOf(policy: KeepPolicy, image: KeptImage): KeepTerms | undefined {
  if (policy.isExcluded(image)) return undefined
  const { used } = policy
  // A rule's copy would keep a replaced import public, even on a node that the import's removal misses.
  const rule = image.isImport && policy.hasImports(image) ? undefined : ruleFor(policy, image)
  if (rule !== undefined) return { reason: 'rule', copies: rule.copies, crossZones: true, untilMs: Infinity }
  if (used === undefined || isUnderPrefix(used.exclude, image.registry, image.repository)) return undefined
  const untilMs = expiryOf(used, image.lastUsedMs)
  if (image.lastUsedMs === 0) return undefined
  return { reason: 'use', copies: used.copies, crossZones: used.crossZones, untilMs }
}

/**
 * Whether a more valuable image may take the space of the cluster's last copy. A working registry can restore the image. An image that
 * may have no registry at all makes way after its period, or such images would fill the budget for ever.
 */
export function isDisplaceable(
  policy: KeepPolicy,
  image: KeptImage,
  registry: RegistryState,
  wallMs: number,
): boolean {
  return registry === 'up' || ((image.isImport || registry === 'none') && !termsOf(policy, image, wallMs))
}

/**
 * Whether a node downloads a copy at a peer's request. Nodes without zones that differ in `transfer.metered` have different uplinks, so
 * the copy would cross the metered one.
 */
export function acceptsDownload(
  own: { readonly isMetered: boolean; readonly acceptsOrders: boolean; readonly zone: string },
  sender: { readonly isMetered: boolean; readonly zone: string | undefined },
): boolean {
  return (
    own.acceptsOrders &&
    (!own.isMetered || (own.zone === sender.zone && (sender.isMetered || own.zone !== '')))
  )
}
