import { LRUCache } from 'lru-cache'
import { fitOf, type PullPlan } from '../../base/archive/pull-plan.ts'
import {
  type CatalogService,
  isInCluster,
  type MembershipService,
  type TagLookup,
  type TagName,
} from '../../base/core/cluster.ts'
import type { Digest } from '../../base/core/digest.ts'
import { isIndexMediaType } from '../../base/core/image-tree.ts'
import { formatPlatform, type Platform } from '../../base/core/platform.ts'
import { someOf } from '../../base/core/some-of.ts'
import { type ImageIdentity, readIdentity } from './image-identity.ts'
import { PlanCache, type ReadPart } from './plan-cache.ts'
import { newestBuilds } from './rules/builds.ts'

/** A target of a tag, with the manifest that one platform would pull from it. */
interface Side {
  readonly digest: Digest
  readonly holders: number
  readonly manifest: Digest
  readonly plan: PullPlan
  readonly platform: Platform
}

/**
 * The resolution of a tag for one platform. `foreign` means that nodes hold it only for other platforms, or with `isUnread` that no
 * holder has served a manifest that might suit this one.
 */
export type MachineTag =
  TagLookup | { readonly state: 'foreign'; readonly detail: string; readonly isUnread?: true }

export interface MachineTagOptions {
  /** Defaults to this node's platform. */
  readonly platform?: Platform | undefined
  /** Disputes are settled by majority, so an image that the cluster cannot serve completely does not count. */
  readonly majority?: boolean
  /** With `majority`: only the newest images count. Returns the sequence number of a build's newest note, or 0. */
  readonly rank?: (digest: Digest) => number
  /** Whether the pulling node has the build under this tag. */
  readonly isOwn?: (digest: Digest) => boolean
  /** Whether any pod may pull the build. It decides only between manifests of the same image. */
  readonly isOpen?: (digest: Digest) => boolean
  /**
   * Whether the build came from a registry. Containerd pulls such a manifest on any platform unless it is in an index, for an image volume
   * or an emulator. It resolves the tag if no other build suits the platform.
   */
  readonly isPulled?: ((digest: Digest) => boolean) | undefined
  /** Ignores the tag's other targets. */
  readonly only?: readonly Digest[] | undefined
  /** Replaces the tag's targets, for builds that have lost the tag. */
  readonly among?: readonly Digest[]
}

export interface MachineTagsOptions {
  readonly catalog: Pick<CatalogService, 'findTag' | 'findHolders' | 'hasLocal'>
  readonly membership: Pick<MembershipService, 'get'>
  readonly read: ReadPart
  readonly machine: Platform
}

const maxIdentities = 1024
/** The limit on digests examined for one tag, because each can cost a request. */
const maxSides = 8

/**
 * Resolves tags for a platform. The catalog maps a tag only to digests, so each digest's pull is planned from its
 * manifests.
 */
export class MachineTags {
  readonly #options: MachineTagsOptions
  readonly #plans: PlanCache
  /** By manifest. Only disputes need them. */
  readonly #identities: LRUCache<Digest, ImageIdentity, Pick<TagName, 'registry' | 'repository'>>

  constructor(options: MachineTagsOptions) {
    this.#options = options
    this.#plans = new PlanCache(options.read)
    this.#identities = new LRUCache({
      maxSize: maxIdentities,
      sizeCalculation: () => 1,
      fetchMethod: (manifest, _, { context: { registry, repository } }) =>
        readIdentity(manifest, (digest, kind) => options.read({ registry, repository, digest, kind })),
    })
  }

  /** Resolves a tag, first reading any manifests that are not cached. */
  async find(name: TagName, options: MachineTagOptions = {}): Promise<MachineTag> {
    const found = this.#lookUp(name, options)
    const reading = this.#readUnknown(name, found, options)
    if (reading.length > 0) await Promise.all(reading)
    if (found.state === 'disputed') await this.#readRivals(name, found, options)
    return this.#narrow(name, found, options)
  }

  /**
   * Lists the digests that a pull of a resolved tag needs: its target, the platform's manifest, the config and the layers.
   * The list ends at a manifest that no holder serves.
   */
  async partsOf(name: TagName, digest: Digest, platform = this.#options.machine): Promise<Digest[]> {
    const wanted = portableIn(this.#plans.known(digest, platform), platform) ?? platform
    return requestedParts(await this.#plans.read(name, digest, wanted, hasBlobs))
  }

  /**
   * Resolves a tag without waiting. If a manifest is not cached, this starts reading it and returns the catalog's
   * result.
   */
  known(name: TagName, options: MachineTagOptions = {}): MachineTag {
    const found = this.#lookUp(name, options)
    if (this.#readUnknown(name, found, options).length > 0) return found
    if (found.state === 'disputed') void this.#readRivals(name, found, options)
    return this.#narrow(name, found, options)
  }

  /** The order of the sides matters, because only the first `maxSides` are examined. */
  #lookUp({ registry, repository, tag }: TagName, { only, among, rank }: MachineTagOptions): TagLookup {
    const found = among
      ? lookupOf(among.map((digest) => ({ digest, holders: 1 })))
      : this.#options.catalog.findTag(registry, repository, tag)
    if (found.state === 'agreed' && only?.includes(found.digest) === false) return { state: 'unknown' }
    if (found.state !== 'disputed') return found
    const sides = found.sides.filter(({ digest }) => only?.includes(digest) ?? true)
    return lookupOf(rank === undefined ? sides : sides.sort((a, b) => rank(b.digest) - rank(a.digest)))
  }

  #readUnknown(name: TagName, found: TagLookup, { platform = this.#options.machine }: MachineTagOptions) {
    const isSufficient = (plan: PullPlan) => this.#isSelected(name, plan)
    return sidesOf(found)
      .filter(({ digest }) => !isSufficient(this.#plans.known(digest, platform)))
      .map(({ digest }) => this.#plans.read(name, digest, platform, isSufficient))
  }

  /** Whether no document that a node holds can change the build's platform. An index usually declares it. */
  #isSelected({ registry }: TagName, { unread, manifests }: PullPlan): boolean {
    if (unread === undefined) return true
    const { digest, platform, mediaType = '' } = unread.entry
    if (manifests.length === 0) return false
    const isDeclared = platform !== undefined && !isIndexMediaType(mediaType)
    return isDeclared || !isInCluster(this.#options.catalog, registry, digest)
  }

  /** Whether a holder has failed to serve the root, or the configuration of a manifest without an index. */
  #isUnread(name: TagName, plan: PullPlan): boolean {
    return plan.manifests[0]?.kind !== 'index' && !this.#isSelected(name, plan)
  }

  /** Reads the facts by which different manifests for one platform are compared. Never rejects. */
  async #readRivals(context: TagName, found: TagLookup, options: MachineTagOptions): Promise<void> {
    const sides = this.#sidesFor(context, found, options)
    if (new Set(sides.map(({ manifest }) => manifest)).size < 2) return
    await Promise.allSettled(
      sides.flatMap(({ digest, manifest, platform }) => [
        this.#plans.read(context, digest, platform, hasBlobs),
        this.#identities.fetch(manifest, { context }),
      ]),
    )
  }

  /** A native image takes precedence over a portable one, and that over a foreign one. */
  #sidesFor(name: TagName, found: TagLookup, options: MachineTagOptions): Side[] {
    const { platform: machine = this.#options.machine, isPulled } = options
    const sides = sidesOf(found).flatMap(({ digest, holders }) => {
      const own = this.#plans.known(digest, machine)
      const portable = portableIn(own, machine)
      const plan = portable ? this.#plans.known(digest, portable) : own
      const isSuitable = portable !== undefined || plan.problem === undefined
      if (!isSuitable || this.#isUnread(name, plan)) return []
      const fit = portable ? 'portable' : fitOf(plan.platform, machine)
      const last = plan.unread?.kind === 'manifests' ? plan.unread.entry : plan.manifests.at(-1)
      return { digest, holders, manifest: last?.digest ?? digest, plan, platform: portable ?? machine, fit }
    })
    const { native, portable, foreign = [] } = Object.groupBy(sides, ({ fit }) => fit)
    return native ?? portable ?? foreign.filter(({ digest }) => isPulled?.(digest))
  }

  /**
   * Merges the sides that run the same image, such as an index and its image, or a pull and an archive. A complete one represents
   * them, then an open one, and then the smallest: its compressed layers are probably those that the registry could serve too.
   */
  #distinctImages(sides: readonly Side[], merits: readonly ((side: Side) => boolean)[]): Side[] {
    const sizeOf = ({ manifest }: Side) => this.#identities.get(manifest)?.sizeBytes ?? 0
    const isBetter = (a: Side, b: Side) =>
      merits.find((has) => has(a) !== has(b))?.(a) ?? sizeOf(a) < sizeOf(b)
    return [...Map.groupBy(sides, (side) => this.#idOf(side)).values()].map((same) =>
      same.reduce((best, side) => ({
        ...(isBetter(side, best) ? side : best),
        holders: best.holders + side.holders,
      })),
    )
  }

  #idOf({ manifest }: Side): string {
    return this.#identities.get(manifest)?.id ?? manifest
  }

  #narrow(tagName: TagName, found: TagLookup, options: MachineTagOptions): MachineTag {
    const { registry, repository, tag } = tagName
    const { catalog, machine } = this.#options
    const { platform = machine, majority = false, rank, isOwn, isOpen } = options
    if (found.state === 'unknown') return found
    const isHeld = (digest: Digest) => isInCluster(catalog, registry, digest)
    const isComplete = ({ plan }: Side) => hasBlobs(plan) && requestedParts(plan).every(isHeld)
    const sides = this.#sidesFor(tagName, found, options)
    const images = this.#distinctImages(sides, [isComplete, ({ digest }) => isOpen?.(digest) ?? true])
    if (majority && images.length > 1) {
      const builds = images.map((image) => {
        const same = sides.flatMap((side) => (this.#idOf(side) === this.#idOf(image) ? side.digest : []))
        const { createdSeconds = 0 } = this.#identities.get(image.manifest) ?? {}
        return {
          timeSeconds: rank === undefined ? 0 : Math.max(...same.map(rank)) || createdSeconds,
          isComplete: isComplete(image),
          hasManifest: image.plan.embedded.has(image.manifest) || isHeld(image.manifest),
          isOwn: isOwn !== undefined && same.some(isOwn),
          ...image,
        }
      })
      return lookupOf(newestBuilds(builds))
    }
    if (images.length > 0) return lookupOf(images)
    const plans = sidesOf(found).map(({ digest }) => {
      const plan = this.#plans.known(digest, platform)
      return { digest, offered: this.#isUnread(tagName, plan) ? undefined : plan.offered }
    })
    const others = plans.map(
      ({ digest, offered }) => `${this.#holdersOf(registry, digest)} ${describePlatforms(offered)}`,
    )
    const name = `${registry}/${repository}:${tag}`
    if (plans.some(({ offered }) => offered === undefined))
      return { state: 'foreign', isUnread: true, detail: `no holder served ${name}: ${others.join('; ')}` }
    return {
      state: 'foreign',
      detail: `no live node has ${name} for ${formatPlatform(platform)}: ${others.join('; ')}`,
    }
  }

  #holdersOf(registry: string, digest: Digest): string {
    const { catalog, membership } = this.#options
    const names = catalog
      .findHolders(registry, digest, maxSides)
      .peers.flatMap((peerId) => membership.get(peerId)?.record.name ?? [])
      .sort()
    const all = catalog.hasLocal(registry, digest) ? ['this node', ...names] : names
    return all.length === 0 ? 'a node that has just left' : someOf(all, 3)
  }
}

const hasBlobs = ({ blobs }: PullPlan) => blobs.length > 0

function requestedParts({ manifests, blobs, unread, embedded }: PullPlan): Digest[] {
  const all = [...manifests, ...blobs, ...(unread ? [unread.entry] : [])].map(({ digest }) => digest)
  return [...new Set(all)].filter((digest) => !embedded.has(digest))
}

/**
 * The platform for which a client can pull an index that has no image for the machine: WebAssembly, or `unknown` if it lists only
 * artifacts. CRI rejects such an index, but Docker and `ctr` can specify the platform, and the mirror does not learn it.
 */
function portableIn({ problem, manifests, offered }: PullPlan, machine: Platform): Platform | undefined {
  if (problem === undefined || manifests.length === 0) return undefined
  const images = offered.filter(({ os }) => os !== 'unknown')
  if (images.length > 0) return images.find((platform) => fitOf(platform, machine) === 'portable')
  return offered[0] ?? machine
}

function sidesOf(found: TagLookup): readonly { readonly digest: Digest; readonly holders: number }[] {
  if (found.state === 'unknown') return []
  return found.state === 'agreed' ? [found] : found.sides.slice(0, maxSides)
}

export function lookupOf(images: readonly Pick<Side, 'digest' | 'holders'>[]): TagLookup {
  if (images.length === 0) return { state: 'unknown' }
  const sides = images.map(({ digest, holders }) => ({ digest, holders }))
  const [only, ...more] = sides
  return only !== undefined && more.length === 0 ? { state: 'agreed', ...only } : { state: 'disputed', sides }
}

function describePlatforms(offered: readonly Platform[] | undefined): string {
  if (offered === undefined) return 'did not serve its manifest in time'
  const names = offered.flatMap((platform) => (platform.os === 'unknown' ? [] : formatPlatform(platform)))
  return names.length === 0 ? 'has no image under it' : `has it only for ${someOf([...new Set(names)], 3)}`
}
