import { isDigest } from '../core/digest.ts'
import { ignoreErrors } from '../core/errors.ts'
import type { ImageTarget, StoredBlob } from '../core/image-writer.ts'
import { isObject } from '../core/is-object.ts'
import { isManifestMediaType, mediaTypes } from '../core/media-types.ts'
import { type Platform, readPlatform } from '../core/platform.ts'
import { formatStoredName, tryParseReference } from '../core/reference.ts'

/** A descriptor in a manifest, an index or index.json. */
export interface Descriptor extends ImageTarget {
  readonly platform: Platform | undefined
}

/** One image of a docker-archive (moby, `docker save`). */
export interface DockerImage {
  readonly config: string
  readonly layers: readonly string[]
  readonly names: readonly string[]
}

const layerTypes = {
  none: 'application/vnd.docker.image.rootfs.diff.tar',
  gzip: 'application/vnd.docker.image.rootfs.diff.tar.gzip',
  zstd: 'application/vnd.docker.image.rootfs.diff.tar.zstd',
} as const

/** Returns undefined for invalid UTF-8 or JSON. */
export function parseJson(bytes: Uint8Array): unknown {
  return ignoreErrors(() => JSON.parse(new TextDecoder('utf-8', { fatal: true }).decode(bytes)))
}

export const encodeJson = (value: unknown) => Buffer.from(JSON.stringify(value))

/** The order of the fields is part of a document's digest. */
export function formatDescriptor({ mediaType, digest, sizeBytes }: ImageTarget) {
  return { mediaType, digest, size: sizeBytes }
}

export function parseDescriptor(value: unknown): Descriptor | undefined {
  const { mediaType, digest, size, platform } = (value ?? {}) as Record<string, unknown>
  if (!isDigest(digest)) return undefined
  if (typeof size !== 'number' || !Number.isSafeInteger(size) || size < 0) return undefined
  const type = typeof mediaType === 'string' ? mediaType : mediaTypes.ociManifest
  return { mediaType: type, digest, sizeBytes: size, platform: readPlatform(platform) }
}

/** `algorithm:encoded` (OCI image specification, "Digests"). */
const otherDigest = /^(?!sha256:)[a-z0-9]+(?:[+._-][a-z0-9]+)*:[a-zA-Z0-9=_-]+$/

/** Whether a descriptor has a well-formed digest with an unsupported algorithm. Only SHA-256 is supported. */
export function hasUnsupportedDigest(descriptor: unknown): boolean {
  const { digest } = (descriptor ?? {}) as { digest?: unknown }
  return typeof digest === 'string' && otherDigest.test(digest)
}

/**
 * Whether an index entry has an unsupported media type or digest algorithm. Such entries are skipped (OCI image
 * specification, "Image Index" and "Descriptor").
 */
export function isUnsupportedEntry(entry: unknown): boolean {
  const { mediaType } = (entry ?? {}) as { mediaType?: unknown }
  return (typeof mediaType === 'string' && !isManifestMediaType(mediaType)) || hasUnsupportedDigest(entry)
}

/** Parses the entries of an index, skipping unsupported and malformed ones. */
export function parseEntries(manifests: readonly unknown[]): Descriptor[] {
  return manifests.flatMap((entry) => (isUnsupportedEntry(entry) ? [] : (parseDescriptor(entry) ?? [])))
}

/** Parses the manifest.json of a docker-archive. Returns undefined if it is invalid or empty. */
export function parseDockerImages(bytes: Uint8Array): readonly DockerImage[] | undefined {
  const list = parseJson(bytes)
  if (!Array.isArray(list) || list.length === 0) return undefined
  const images: DockerImage[] = []
  for (const entry of list) {
    const { Config: config, Layers: layers, RepoTags: names } = (entry ?? {}) as Record<string, unknown>
    if (
      typeof config !== 'string' ||
      !isStringArray(layers) ||
      !(names === null || names === undefined || isStringArray(names))
    )
      return undefined
    images.push({ config, layers, names: names ?? [] })
  }
  return images
}

function isStringArray(value: unknown): value is string[] {
  return Array.isArray(value) && value.every((entry) => typeof entry === 'string')
}

/** Detects the media type of a docker-archive layer from its magic bytes. */
export function dockerLayerType(head: Uint8Array): string {
  if (head[0] === 0x1f && head[1] === 0x8b) return layerTypes.gzip
  const isZstd = head[0] === 0x28 && head[1] === 0xb5 && head[2] === 0x2f && head[3] === 0xfd
  return isZstd ? layerTypes.zstd : layerTypes.none
}

/**
 * Builds the manifest of a docker-archive image. The bytes match those of containerd's importer, so the digests agree.
 */
export function dockerManifest(config: StoredBlob, layers: readonly ImageTarget[]): Uint8Array {
  return encodeJson({
    schemaVersion: 2,
    mediaType: mediaTypes.dockerManifest,
    config: formatDescriptor({ ...config, mediaType: 'application/vnd.docker.container.image.v1+json' }),
    layers: layers.map(formatDescriptor),
  })
}

/**
 * Normalizes an image name as containerd does, with `latest` as the default tag. Returns undefined for an invalid name.
 */
export function fullName(text: string): string | undefined {
  const reference = tryParseReference(text)
  if (reference === undefined) return undefined
  const tagless = reference.tag === undefined && reference.digest === undefined
  return formatStoredName(tagless ? { ...reference, tag: 'latest' } : reference)
}

/**
 * Reads the image name from containerd's annotation, or else from the OCI annotation unless that is a bare tag.
 * Buildah, Podman and Skopeo store the name there as the user typed it, such as `app:v1`.
 */
export function annotatedName(value: unknown): string | undefined {
  const annotations = isObject(value) && isObject(value.annotations) ? value.annotations : {}
  const full = annotations['io.containerd.image.name']
  if (typeof full === 'string') return fullName(full)
  const name = annotations['org.opencontainers.image.ref.name']
  return typeof name === 'string' && /[/:]/.test(name) ? fullName(name) : undefined
}
