// The parts that containerd needs to pull a build on a platform (containerd, `images.Manifest` and `images.LimitManifests`).
// spec/integration/index-selection.release.spec.ts compares the plan with real pulls.

import type { Digest } from '../core/digest.ts'
import { treeBounds } from '../core/image-tree.ts'
import { bestFor, formatPlatform, type Platform } from '../core/platform.ts'
import { type Descriptor, parseJson } from './documents.ts'
import { declaredPlatform, type IndexEntry, type ManifestFields, manifestFields } from './manifest-fields.ts'

/** A manifest or blob of an image. */
export interface ImagePart extends Descriptor {
  readonly kind: 'index' | 'manifest' | 'config' | 'layer'
}

/** An index describes its entries, whereas the root may have only a digest. */
export type ManifestEntry = Pick<Descriptor, 'digest'> & Partial<Descriptor>

export interface ConfigFields {
  readonly platform: Platform | undefined
}

export const configFields = (bytes: Uint8Array): ConfigFields => ({
  platform: declaredPlatform(parseJson(bytes)),
})

/** The documents that have been read so far. */
export interface KnownDocuments {
  readonly manifests: { get(digest: Digest): ManifestFields | undefined }
  readonly blobs: { get(digest: Digest): ConfigFields | undefined }
}

export interface PullPlan {
  /** From the root to the selected manifest. */
  readonly manifests: readonly ImagePart[]
  /** The configuration, and then the layers. A layer can occur twice. Empty if there is a `problem`. */
  readonly blobs: readonly ImagePart[]
  /** The parts for which containerd sends no request, because their descriptors carry them. */
  readonly embedded: ReadonlyMap<Digest, Uint8Array>
  /** The manifest or configuration that the plan needs next. */
  readonly unread?: { readonly kind: keyof KnownDocuments; readonly entry: ManifestEntry }
  /** The reason that containerd cannot pull this image for the requested platform. The pull fails from a peer and from the registry. */
  readonly problem?: string
  /** The selected image's platform. Undefined if it declares none, or while it is unread. */
  readonly platform?: Platform | undefined
  /** The platforms that the last index or configuration declares. */
  readonly offered: readonly Platform[]
  /** A peer may not serve one of the manifests. */
  readonly needsRegistry: boolean
}

/**
 * Plans a pull as far as the known documents allow. Containerd follows one entry of each index, and never returns to try another.
 * It pulls a manifest without an index on any platform.
 * @param wanted a platform, or the digests of the entries that lead to one
 */
export function planPull(
  root: ManifestEntry,
  wanted: Platform | readonly Digest[],
  known: KnownDocuments,
): PullPlan {
  const manifests: ImagePart[] = []
  const embedded = new Map<Digest, Uint8Array>()
  let plan: PullPlan = { manifests, blobs: [], embedded, offered: [], needsRegistry: false }
  const rejected = (problem: string): PullPlan => ({ ...plan, blobs: [], problem })
  const fieldsOf = <T>(
    digest: Digest,
    parse: (bytes: Uint8Array) => T,
    cache: { get(key: Digest): T | undefined },
  ) => {
    const data = embedded.get(digest)
    return data === undefined ? cache.get(digest) : parse(data)
  }

  for (let entry = root; manifests.length <= treeBounds.maxDepth;) {
    const { digest, platform } = entry
    const fields = fieldsOf(digest, manifestFields, known.manifests)
    if (fields === undefined) return { ...plan, unread: { kind: 'manifests', entry } }
    const { mediaType, sizeBytes, entries, blobs } = fields
    if (mediaType === undefined) return rejected(`${digest} is not a valid manifest`)
    manifests.push({ kind: entries ? 'index' : 'manifest', mediaType, digest, sizeBytes, platform })
    const chosen = entries && choose(entries, wanted, manifests.length - 1)
    const offered = entries?.flatMap((one) => one.platform ?? []) ?? plan.offered
    const needsRegistry = plan.needsRegistry || fields.needsRegistry
    plan = { ...plan, offered, needsRegistry, platform: chosen?.platform ?? (entries ? undefined : platform) }
    for (const child of chosen?.descriptor ? [chosen.descriptor] : blobs) {
      const data = fields.embedded?.get(child.digest)
      if (data === 'corrupt') return rejected(`${digest} embeds data that does not match ${child.digest}`)
      if (data !== undefined) embedded.set(child.digest, data)
    }
    if (entries !== undefined) {
      if (chosen === undefined) return rejected(`the index ${digest} has ${describe(offered)}`)
      if (chosen.descriptor === undefined) return rejected(`the index ${digest} has an unsupported entry`)
      entry = { ...chosen.descriptor, platform: chosen.platform }
      continue
    }

    plan = { ...plan, blobs: blobs.map((blob, at) => ({ kind: at === 0 ? 'config' : 'layer', ...blob })) }
    const [config] = blobs
    if (platform !== undefined || config === undefined || !('os' in wanted)) return plan
    const declared = fieldsOf(config.digest, configFields, known.blobs)
    if (declared === undefined) return { ...plan, unread: { kind: 'blobs', entry: config } }
    plan = { ...plan, platform: declared.platform, offered: declared.platform ? [declared.platform] : [] }
    const isAccepted = manifests.length === 1 || (declared.platform && bestFor([declared], wanted))
    return isAccepted ? plan : rejected(`the index ${root.digest} has ${describe(plan.offered)}`)
  }
  return rejected(`its indexes are nested more than ${treeBounds.maxDepth} levels deep`)
}

function choose(entries: readonly IndexEntry[], wanted: Platform | readonly Digest[], depth: number) {
  if (!('os' in wanted))
    return entries.find(({ descriptor }) => descriptor && descriptor.digest === wanted[depth])
  // Current versions of containerd skip an entry that needs features, and older ones ignore the features.
  const plain = entries.filter(({ needsFeatures }) => !needsFeatures)
  return bestFor(plain, wanted) ?? bestFor(entries, wanted)
}

const describe = (platforms: readonly Platform[]) =>
  [...new Set(platforms.map(formatPlatform))].slice(0, 20).join(', ') || 'no image'

/** Returns the verified content that `plan` needs next, or undefined if it is unavailable. */
export type ReadDocument = (
  digest: Digest,
  kind: keyof KnownDocuments,
  plan: PullPlan,
) => Promise<Uint8Array | undefined>

/** Plans a pull, and reads each document that it needs. The plan ends at the first one that `read` lacks. */
export async function readPullPlan(
  root: ManifestEntry,
  wanted: Platform | readonly Digest[],
  read: ReadDocument,
  parse = manifestFields,
): Promise<PullPlan> {
  const known = { manifests: new Map<Digest, ManifestFields>(), blobs: new Map<Digest, ConfigFields>() }
  for (;;) {
    const plan = planPull(root, wanted, known)
    if (plan.unread === undefined) return plan
    const { kind, entry } = plan.unread
    const bytes = await read(entry.digest, kind, plan)
    if (bytes === undefined) return plan
    if (kind === 'manifests') known.manifests.set(entry.digest, parse(bytes))
    else known.blobs.set(entry.digest, configFields(bytes))
  }
}

/**
 * How an image suits a machine. WebAssembly runs on any node with a suitable runtime, and artifacts declare `unknown`, so both are
 * `portable`. A `foreign` image serves an image volume or an emulator.
 */
export function fitOf(platform: Platform | undefined, machine: Platform): 'native' | 'portable' | 'foreign' {
  // No index has selected such an image, so its variant matters only on 32-bit ARM.
  const general = platform && platform.architecture !== 'arm' ? { ...platform, variant: undefined } : platform
  if (bestFor([{ platform: general }], machine) !== undefined) return 'native'
  return /^(?:wasm(?:32|64)?|unknown)$/.test(platform?.architecture ?? '') ? 'portable' : 'foreign'
}
