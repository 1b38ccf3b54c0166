import type { Digest } from '../core/digest.ts'
import { isIndexMediaType, treeBounds } from '../core/image-tree.ts'
import { isObject } from '../core/is-object.ts'
import { parseManifest } from '../core/manifest.ts'
import { type Platform, readPlatform } from '../core/platform.ts'
import { type Descriptor, parseDescriptor, parseEntries, parseJson } from './documents.ts'
import { embeddedData, needsRegistry } from './embedded-data.ts'

export interface IndexEntry {
  /** Undefined if it is malformed, or has an unsupported media type or digest. Containerd can still select it. */
  readonly descriptor: Descriptor | undefined
  readonly platform: Platform | undefined
  /** It lists `os.features`. */
  readonly needsFeatures: boolean
}

/** The fields of a manifest or an index on which a pull depends. */
export interface ManifestFields {
  /** Undefined if containerd would reject the document. */
  readonly mediaType: string | undefined
  readonly sizeBytes: number
  /** Defined for an index. */
  readonly entries: readonly IndexEntry[] | undefined
  /** The configuration, and then the layers. */
  readonly blobs: readonly Descriptor[]
  readonly embedded: ReadonlyMap<Digest, Uint8Array | 'corrupt'> | undefined
  /** A peer may not serve it. */
  readonly needsRegistry: boolean
}

export function manifestFields(bytes: Uint8Array): ManifestFields {
  const { manifests, config, layers } = (parseJson(bytes) ?? {}) as Record<string, unknown>
  const isIndex = Array.isArray(manifests)
  const children: unknown[] = isIndex ? manifests : [config].concat(layers)
  const listed = children.slice(0, treeBounds.maxDigests)
  const blobs = isIndex ? [] : listed.flatMap((blob) => parseDescriptor(blob) ?? [])
  const type = parseManifest(bytes)?.mediaType
  const isValid = isIndexMediaType(type ?? '') === isIndex && (isIndex || blobs.length === children.length)
  const embedded = listed.flatMap((child) => {
    const data = embeddedData(child)
    const digest = data && parseDescriptor(child)?.digest
    return data && digest ? [[digest, data] as const] : []
  })
  return {
    mediaType: isValid ? type : undefined,
    sizeBytes: bytes.length,
    entries: isIndex ? listed.map(indexEntry) : undefined,
    blobs,
    embedded: embedded.length === 0 ? undefined : new Map(embedded),
    needsRegistry: needsRegistry(bytes),
  }
}

const noMachine: Platform = { os: 'unknown', architecture: 'unknown', variant: undefined }

function indexEntry(entry: unknown): IndexEntry {
  const [descriptor] = parseEntries([entry])
  const declared = isObject(entry) ? entry.platform : undefined
  if (!isObject(declared)) return { descriptor, platform: undefined, needsFeatures: false }
  const features = declared['os.features']
  return {
    descriptor,
    platform: descriptor?.platform ?? declaredPlatform(declared) ?? noMachine,
    needsFeatures: Array.isArray(features) && features.length > 0,
  }
}

/** Reads an entry's platform or a configuration. Containerd takes a missing operating system for its own. */
export function declaredPlatform(value: unknown): Platform | undefined {
  return isObject(value) ? readPlatform({ ...value, os: value.os || 'linux' }) : undefined
}
