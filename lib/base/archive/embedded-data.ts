// A descriptor can carry its blob as `data` (OCI image specification, "Embedded Content"). Containerd then sends no request for it.

import { hash } from 'node:crypto'
import { hasExternalUrls } from '../core/external-urls.ts'
import { isObject } from '../core/is-object.ts'
import { parseJson } from './documents.ts'

/** Containerd ignores data of another size, and fails the pull if data of the right size is `corrupt`. */
export function embeddedData(descriptor: unknown): Uint8Array | 'corrupt' | undefined {
  if (!isObject(descriptor) || typeof descriptor.data !== 'string') return undefined
  const data = new Uint8Array(Buffer.from(descriptor.data, 'base64'))
  if (data.length !== descriptor.size) return undefined
  return `sha256:${hash('sha256', data)}` === descriptor.digest ? data : 'corrupt'
}

/** Whether containerd must get a manifest from its registry, because it names external URLs or embeds corrupt data. */
export function needsRegistry(manifest: Uint8Array): boolean {
  const { manifests, config, layers } = (parseJson(manifest) ?? {}) as Record<string, unknown>
  return hasExternalUrls(manifest) || [manifests, config, layers].flat().some(isCorrupt)
}

const isCorrupt = (descriptor: unknown) => embeddedData(descriptor) === 'corrupt'
