import { LRUCache } from 'lru-cache'
import { parseDescriptor, parseEntries, parseJson } from '../../base/archive/documents.ts'
import {
  type CatalogService,
  isInCluster,
  type MembershipService,
  type TagLookup,
  type TagName,
} from '../../base/core/cluster.ts'
import type { Digest } from '../../base/core/digest.ts'
import { isObject } from '../../base/core/is-object.ts'
import type { BlobName } from '../../base/core/lookup.ts'
import { bestFor, formatPlatform, type Platform, readPlatform } from '../../base/core/platform.ts'
import { someOf } from '../../base/core/some-of.ts'
import { type ImageIdentity, readIdentity } from './image-identity.ts'
import { newestBuilds } from './rules/builds.ts'

/** One image that a tag can resolve to, with its platform if it has one. */
interface MachineImage {
  readonly digest: Digest
  readonly platform: Platform | undefined
}

/** A target of a tag, with the manifest that one platform would pull from it. */
interface Side {
  readonly digest: Digest
  readonly holders: number
  readonly manifest: Digest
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
  /** Reads a verified manifest or config. Returns undefined if no holder serves it in time. */
  readonly read: (
    place: BlobName & { readonly kind: 'manifests' | 'blobs' },
  ) => Promise<Uint8Array | undefined>
  readonly machine: Platform
}

/** Limits on the images in the cache and in one index. */
const maxKnownImages = 32_768
const maxImages = 1024
/** The limit on the configs and layers in the cache. */
const maxKnownBlobs = 16_384
const maxIdentities = 1024
/** The limit on digests examined for one tag, because each can cost a request. */
const maxSides = 8
/** Limits the reads for index entries without a platform and for nested indexes. */
const maxUnnamed = 8
const maxDepth = 3

/**
 * Resolves tags for a platform. The catalog maps a tag only to digests, so each digest's platforms are read from its
 * manifest and cached.
 */
export class MachineTags {
  readonly #options: MachineTagsOptions
  readonly #known: LRUCache<Digest, readonly MachineImage[], Pick<TagName, 'registry' | 'repository'>>
  /** The config and layers of each manifest. */
  readonly #blobs: LRUCache<Digest, readonly Digest[], Pick<TagName, 'registry' | 'repository'>>
  /** By manifest. Only disputes need them. */
  readonly #identities: LRUCache<Digest, ImageIdentity, Pick<TagName, 'registry' | 'repository'>>

  constructor(options: MachineTagsOptions) {
    this.#options = options
    this.#known = new LRUCache({
      maxSize: maxKnownImages,
      sizeCalculation: (images) => images.length + 1,
      fetchMethod: (digest, _, { context }) => this.#imagesOf(digest, context, 0),
    })
    this.#identities = new LRUCache({
      maxSize: maxIdentities,
      sizeCalculation: () => 1,
      fetchMethod: (manifest, _, { context: { registry, repository } }) =>
        readIdentity(manifest, (digest, kind) => options.read({ registry, repository, digest, kind })),
    })
    this.#blobs = new LRUCache({
      maxSize: maxKnownBlobs,
      sizeCalculation: (blobs) => blobs.length + 1,
      async fetchMethod(digest, _, { context: { registry, repository } }) {
        const bytes = await options.read({ registry, repository, digest, kind: 'manifests' })
        return bytes && blobsOf(parseJson(bytes))
      },
    })
  }

  /** Resolves a tag, first reading any manifests that are not cached. */
  async find(name: TagName, options: MachineTagOptions = {}): Promise<MachineTag> {
    const found = this.#lookUp(name, options)
    const reading = this.#readUnknown(name, found)
    if (reading.length > 0) await Promise.all(reading)
    if (found.state === 'disputed') await this.#readRivals(name, found, options)
    return this.#narrow(name, found, options)
  }

  /**
   * Lists the digests that a pull of a resolved tag needs: its target, the platform's manifest, the config and the layers.
   * The list ends at a manifest that no holder serves.
   */
  async partsOf(name: TagName, digest: Digest, platform = this.#options.machine): Promise<Digest[]> {
    const images = this.#known.get(digest) ?? []
    const manifest = (bestFor(images, platform) ?? images.find(isPortable))?.digest
    if (manifest === undefined) return [digest]
    const blobs = await this.#blobs.fetch(manifest, { context: name }).catch(() => undefined)
    return [...new Set([digest, manifest, ...(blobs ?? [])])]
  }

  /**
   * Resolves a tag without waiting. If a manifest is not cached, this starts reading it and returns the catalog's
   * result.
   */
  known(name: TagName, options: MachineTagOptions = {}): MachineTag {
    const found = this.#lookUp(name, options)
    if (this.#readUnknown(name, found).length > 0) return found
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

  #readUnknown(name: TagName, found: TagLookup): Promise<unknown>[] {
    return sidesOf(found)
      .filter(({ digest }) => !this.#known.has(digest))
      .map(({ digest }) => this.#known.fetch(digest, { context: name }).catch(() => undefined))
  }

  /** Reads the facts by which different manifests for one platform are compared. Never rejects. */
  async #readRivals(context: TagName, found: TagLookup, options: MachineTagOptions): Promise<void> {
    const manifests = [...new Set(this.#sidesFor(found, options).map(({ manifest }) => manifest))]
    if (manifests.length < 2) return
    await Promise.allSettled(
      manifests.flatMap((one) => [
        this.#blobs.fetch(one, { context }),
        this.#identities.fetch(one, { context }),
      ]),
    )
  }

  #sidesFor(found: TagLookup, { platform = this.#options.machine, isPulled }: MachineTagOptions): Side[] {
    const select = (pick: (images: readonly MachineImage[], root: Digest) => MachineImage | undefined) =>
      sidesOf(found).flatMap(({ digest, holders }) => {
        const own = pick(this.#known.get(digest) ?? [], digest)
        return own === undefined ? [] : { digest, holders, manifest: own.digest }
      })
    const native = select((images) => bestFor(images, platform))
    if (native.length > 0) return native
    const portable = select((images) => images.find(isPortable))
    if (portable.length > 0) return portable
    return select((images, root) => images.find(({ digest }) => digest === root && isPulled?.(root)))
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

  #narrow({ registry, repository, tag }: TagName, found: TagLookup, options: MachineTagOptions): MachineTag {
    const { catalog, machine } = this.#options
    const { platform = machine, majority = false, rank, isOwn, isOpen } = options
    if (found.state === 'unknown') return found
    const isHeld = (digest: Digest) => isInCluster(catalog, registry, digest)
    const isComplete = ({ manifest }: Side) =>
      isHeld(manifest) && this.#blobs.get(manifest)?.every(isHeld) === true
    const sides = this.#sidesFor(found, options)
    const images = this.#distinctImages(sides, [isComplete, ({ digest }) => isOpen?.(digest) ?? true])
    if (majority && images.length > 1) {
      const builds = images.map((image) => {
        const same = sides.flatMap((side) => (this.#idOf(side) === this.#idOf(image) ? side.digest : []))
        const { createdSeconds = 0 } = this.#identities.get(image.manifest) ?? {}
        return {
          timeSeconds: rank === undefined ? 0 : Math.max(...same.map(rank)) || createdSeconds,
          isComplete: isComplete(image),
          hasManifest: isHeld(image.manifest),
          isOwn: isOwn !== undefined && same.some(isOwn),
          ...image,
        }
      })
      return lookupOf(newestBuilds(builds))
    }
    if (images.length > 0) return lookupOf(images)
    const others = sidesOf(found).map(
      ({ digest }) => `${this.#holdersOf(registry, digest)} ${describePlatforms(this.#known.get(digest))}`,
    )
    const name = `${registry}/${repository}:${tag}`
    if (sidesOf(found).some(({ digest }) => !this.#known.has(digest)))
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

  /** Returns undefined if the manifest is currently unavailable. */
  async #imagesOf(
    digest: Digest,
    place: Pick<TagName, 'registry' | 'repository'>,
    depth: number,
  ): Promise<MachineImage[] | undefined> {
    const { registry, repository } = place
    const { read, catalog } = this.#options
    const bytes = await read({ registry, repository, digest, kind: 'manifests' })
    if (bytes === undefined) return undefined
    const document = parseJson(bytes)
    // Containerd stores a web page under a tag if a registry sends it with the status 200, and a peer may announce that.
    if (!isObject(document) || !(document.manifests ?? document.layers ?? document.config)) return []
    if (!Array.isArray(document.manifests)) {
      this.#blobs.set(digest, blobsOf(document))
      const config = parseDescriptor(document.config)
      const configBlob =
        config && (await read({ registry, repository, digest: config.digest, kind: 'blobs' }))
      if (config && !configBlob && isInCluster(catalog, registry, config.digest)) return undefined
      return [{ digest, platform: configBlob && configPlatform(configBlob) }]
    }
    const images: MachineImage[] = []
    const children = parseEntries(document.manifests.slice(0, maxImages))
    for (const { platform, digest: child } of children) {
      if (platform !== undefined && platform.os !== 'unknown') images.push({ digest: child, platform })
    }
    const unnamed = children.filter(({ platform }) => platform === undefined)
    if (depth === maxDepth || unnamed.length > maxUnnamed) return [...images, ...unnamed]
    const inner = await Promise.all(unnamed.map((child) => this.#imagesOf(child.digest, place, depth + 1)))
    images.push(...inner.flatMap((own, index) => own ?? unnamed.slice(index, index + 1)))
    // An artifact, such as a list of signatures, suits every platform.
    return images.length === 0 ? [{ digest, platform: undefined }] : images
  }
}

/** WebAssembly runs on any node with a suitable runtime, and artifacts declare `unknown`. A native image takes precedence over both. */
function isPortable({ platform }: MachineImage): boolean {
  return /^(?:wasm(?:32|64)?|unknown)$/.test(platform?.architecture ?? '')
}

function blobsOf(manifest: unknown): Digest[] {
  const { config, layers } = (manifest ?? {}) as Record<string, unknown>
  const descriptors = [config, ...(Array.isArray(layers) ? layers.slice(0, maxImages) : [])]
  return descriptors.flatMap((descriptor) => parseDescriptor(descriptor)?.digest ?? [])
}

function sidesOf(found: TagLookup): readonly { readonly digest: Digest; readonly holders: number }[] {
  if (found.state === 'unknown') return []
  return found.state === 'agreed' ? [found] : found.sides.slice(0, maxSides)
}

export function lookupOf(images: readonly Omit<Side, 'manifest'>[]): TagLookup {
  if (images.length === 0) return { state: 'unknown' }
  const sides = images.map(({ digest, holders }) => ({ digest, holders }))
  const [only, ...more] = sides
  return only !== undefined && more.length === 0 ? { state: 'agreed', ...only } : { state: 'disputed', sides }
}

/** Matches an image without an index, which a registry serves to any client. Its variant matters only on 32-bit ARM. */
function configPlatform(bytes: Uint8Array): Platform | undefined {
  const platform = readPlatform(parseJson(bytes))
  return platform === undefined || platform.architecture === 'arm'
    ? platform
    : { ...platform, variant: undefined }
}

function describePlatforms(images: readonly MachineImage[] | undefined): string {
  if (images === undefined) return 'did not serve its manifest in time'
  const names = images.flatMap(({ platform }) => (platform === undefined ? [] : [formatPlatform(platform)]))
  return images.length === 0 ? 'has no image under it' : `has it only for ${someOf([...new Set(names)], 3)}`
}
