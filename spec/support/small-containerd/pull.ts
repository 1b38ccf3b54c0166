import { hash, randomUUID } from 'node:crypto'
import { mkdir, open, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { parseReference } from '../../../lib/base/core/reference.ts'
import { hostPlatform } from '../../../lib/base/system/host-platform.ts'
import { type Piece, pullImage } from '../../../lib/images/pull/pull-image.ts'
import { inOrder, type RegistryHost } from './hosts.ts'
import { type Metadata, referencePrefix } from './metadata.ts'

/** Writes a download as containerd does, so that peers can follow it while it grows. */
async function download(store: Metadata, { kind, target }: Piece, bytes: AsyncIterable<Uint8Array>) {
  const ref = `k8s.io/1/${kind}-${target.digest}`
  const ingest = join(store.contentPath, 'ingest', hash('sha256', ref))
  try {
    await mkdir(ingest, { recursive: true })
    await writeFile(join(ingest, 'ref'), ref)
    await writeFile(join(ingest, 'total'), String(target.sizeBytes))
    await using file = await open(join(ingest, 'data'), 'w')
    for await (const chunk of bytes) await file.writeFile(chunk)
    await rename(join(ingest, 'data'), store.blobFile(target.digest))
  } finally {
    await rm(ingest, { recursive: true, force: true })
  }
}

/** The labels through which a manifest or an index keeps its children. */
function referencesOf(json: string, discardsLayers: boolean) {
  const {
    config,
    layers = [],
    manifests = [],
  }: Record<'layers' | 'manifests', { digest: string }[]> & { config?: { digest: string } } = JSON.parse(json)
  return Object.fromEntries([
    ...(config === undefined ? [] : [[`${referencePrefix}.config`, config.digest]]),
    ...(discardsLayers ? [] : layers).map(({ digest }, index) => [`${referencePrefix}.l.${index}`, digest]),
    ...manifests.map(({ digest }, index) => [`${referencePrefix}.m.${index}`, digest]),
  ])
}

/**
 * Pulls into `k8s.io` as CRI does, but one blob at a time. A lease holds the blobs until the image has its names, and a collection
 * follows immediately, which is the worst case for whoever adds references.
 * @returns the image's ID
 */
export async function pullInto(
  store: Metadata,
  name: string,
  hosts: readonly RegistryHost[],
  discardsLayers: boolean,
): Promise<string> {
  const namespace = store.in('k8s.io')
  const reference = parseReference(name)
  const { registry, repository } = reference
  const source = `containerd.io/distribution.source.${registry.replace(/:\d+$/, '')}`
  const lease = { id: randomUUID(), labels: {}, resources: new Set<string>() }
  let id = ''

  async function take(piece: Piece, bytes: AsyncIterable<Uint8Array>): Promise<void> {
    const { digest, sizeBytes: size } = piece.target
    const isManifest = piece.kind === 'manifest' || piece.kind === 'index'
    lease.resources.add(digest)
    if (piece.kind === 'config') id = digest
    if (store.sharedSize(digest) === undefined) await download(store, piece, bytes)
    else if (isManifest) await Array.fromAsync(bytes)
    const references =
      isManifest && referencesOf(await readFile(store.blobFile(digest), 'utf8'), discardsLayers)
    const old = namespace.contents.get(digest)
    const repositories = [...new Set([...(old?.labels[source]?.split(',') ?? []), repository])].sort().join()
    const info = { digest, size, labels: { ...old?.labels, [source]: repositories, ...references } }
    if (old === undefined) store.addBlob(namespace, info)
    else namespace.contents.set(digest, info)
  }

  namespace.leases.set(lease.id, lease)
  try {
    const root = await pullImage({ mirror: inOrder(hosts), reference, platform: hostPlatform(), take })
    const target = { mediaType: root.mediaType, digest: root.digest, size: root.sizeBytes }
    for (const one of new Set([name, id, `${registry}/${repository}@${root.digest}`]))
      store.putImage(namespace, { name: one, target, labels: { 'io.cri-containerd.image': 'managed' } })
    return id
  } finally {
    namespace.leases.delete(lease.id)
    store.collect()
  }
}
