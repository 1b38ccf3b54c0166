import type { AccessPolicy } from './access-policy.ts'
import type { MirrorSet } from './cluster.ts'
import type { NodeConfig, ResolveTags } from './config.ts'
import type { Subscribable } from './ports.ts'

/** The rules for resolving a registry's tags from peers. */
export interface TagRules {
  /** If false, peers serve content only by digest. */
  readonly resolve: ResolveTags
  /** The response to a disputed tag: a 404, or the digest with the most holders. */
  readonly disputed: 'refuse' | 'majority'
  /** Maps a rewritten name to the known repositories that it may stand for. Absent if no rewrites apply. */
  readonly originals?: (asked: string, known: readonly string[]) => readonly string[]
}

/** The input of the rules in lib/mirror/access. */
export interface AccessSettings extends AccessPolicy, Pick<NodeConfig, 'keepUsed'> {
  /** Whether a registry's hosts.toml lists only the cluster's mirrors, so that nothing could authorize a pull. */
  readonly hasNoUpstream?: (registry: string) => boolean
  /** Whether a registry has ever withheld an image. Only a running node knows. */
  readonly hasWithheld?: (registry: string) => boolean
  /** Whether containerd returns to the mirror after it has failed at the registry. */
  readonly hasSecondEntry?: (registry: string) => boolean
  /** Whether containerd tries the embedded mirror of K3s or RKE2 before the registry. A pull can then succeed without the registry. */
  readonly hasEmbeddedMirror?: (registry: string) => boolean
}

/** The settings that can change while a node runs. */
export interface SettingsSet {
  readonly mirrors: MirrorSet
  /** By default, a tag is resolved only if all holders agree. */
  readonly tagRules?: (registry: string) => TagRules
  /** By default, no image is private. */
  readonly access?: AccessSettings
  /** Whether a registry's downloads are shared. Default true. */
  readonly flights?: (registry: string) => boolean
}

/** Delivers the current settings and their changes to a node's services. */
export type Settings = Subscribable<SettingsSet>
