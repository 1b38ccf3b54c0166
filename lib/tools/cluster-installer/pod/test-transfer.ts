// Verifies an installation with a random image, which only one node can have. A transfer of it needs the catalog, both nodes'
// certificates and the registry port, but no registry.

import { hash, randomBytes } from 'node:crypto'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { setTimeout as delay } from 'node:timers/promises'
import { pack } from 'tar-stream'
import { mirrorAccess } from '../../../adapters/hosts-toml/mirror-access.ts'
import { readRegistries } from '../../../base/config/config-files.ts'
import { readAtMost } from '../../../base/core/bounded.ts'
import type { NodeConfig } from '../../../base/core/config.ts'
import { describeError, StarlingError } from '../../../base/core/errors.ts'
import type { ImportTransaction, Labels } from '../../../base/core/image-writer.ts'
import { parseManifest } from '../../../base/core/manifest.ts'
import { mediaTypes } from '../../../base/core/media-types.ts'
import { isProbeName } from '../../../base/core/probe-name.ts'
import { parseStoredName, installCheckRepository as repository } from '../../../base/core/reference.ts'
import { hostPlatform } from '../../../base/system/host-platform.ts'
import { withImportLock } from '../../../images/copies/lock.ts'
import { localMirror } from '../../../images/copies/mirror-client.ts'
import { inTransaction, withWriter } from '../../../images/copies/writer.ts'

const layerSizeBytes = 2 ** 20
const timeoutMs = 30_000
const retryMs = 500

export async function testRegistry(config: NodeConfig): Promise<string> {
  return (await readRegistries(config)).mirrors.names[0] ?? 'starling.invalid'
}

const testImage = async (config: NodeConfig) => `${await testRegistry(config)}/${repository}:test`

/** Stores an unpinned image, and returns the digest of its manifest. */
export async function addTestImage(config: NodeConfig): Promise<string> {
  await removeTestImage(config)
  const name = await testImage(config)
  return withImportLock(config.dataDir, { signal: AbortSignal.timeout(timeoutMs) }, () =>
    withWriter(config.store, (writer) =>
      inTransaction(writer, (transaction) => publishImage(transaction, name)),
    ),
  )
}

async function publishImage(transaction: ImportTransaction, name: string): Promise<string> {
  const add = async (mediaType: string, content: object) => {
    const bytes = Buffer.isBuffer(content) ? content : Buffer.from(JSON.stringify(content))
    const { digest, sizeBytes } = await transaction.addBlob(Readable.from([bytes]))
    return { mediaType, digest, size: sizeBytes }
  }
  const layer = await add('application/vnd.oci.image.layer.v1.tar', await randomLayer())
  const rootfs = { type: 'layers', diff_ids: [layer.digest] }
  const config = await add('application/vnd.oci.image.config.v1+json', { ...hostPlatform(), rootfs })
  const mediaType = mediaTypes.ociManifest
  const { digest, size } = await add(mediaType, { schemaVersion: 2, mediaType, config, layers: [layer] })
  const children: Labels = {
    'containerd.io/gc.ref.content.config': config.digest,
    'containerd.io/gc.ref.content.l.0': layer.digest,
  }
  const blobs = new Map([
    [layer.digest, {}],
    [config.digest, {}],
    [digest, children],
  ])
  await transaction.publish(blobs, [{ name, target: { mediaType, digest, sizeBytes: size }, labels: {} }])
  return digest
}

function randomLayer(): Promise<Buffer> {
  const archive = pack()
  archive.entry({ name: 'random' }, randomBytes(layerSizeBytes))
  archive.finalize()
  return buffer(archive)
}

/** Removes the stored or pulled image, including the names that CRI has added. */
export async function removeTestImage(config: NodeConfig): Promise<void> {
  const image = await testImage(config)
  await withWriter(config.store, async (writer) => {
    const images = await writer.images()
    const isOwn = (name: string) => name === image || isProbeName(parseStoredName(name)?.registry ?? '')
    const digests = new Set(images.filter(({ name }) => isOwn(name)).map(({ target }) => target))
    await writer.removeImages(images.filter(({ target }) => digests.has(target)).map(({ name }) => name))
  })
}

/**
 * Requests the image from the local mirror, until its announcement has arrived.
 * @throws StarlingError PEER_UNREACHABLE
 */
export async function fetchTestImage(config: NodeConfig, manifest: string): Promise<void> {
  const query = `?ns=${encodeURIComponent(await testRegistry(config))}`
  using mirror = localMirror(() => mirrorAccess(config))
  async function read(kind: 'manifests' | 'blobs', digest: string): Promise<Uint8Array> {
    const response = await mirror.ask({ path: `/v2/${repository}/${kind}/${digest}${query}`, method: 'GET' })
    if (!response.ok) throw new Error(response.reason)
    const bytes = await readAtMost(response.body, 2 * layerSizeBytes)
    if (bytes !== undefined && `sha256:${hash('sha256', bytes)}` === digest) return bytes
    throw new Error('the data does not match its digest')
  }
  for (const deadline = AbortSignal.timeout(timeoutMs); ; await delay(retryMs)) {
    try {
      for (const blob of parseManifest(await read('manifests', manifest))?.children ?? [])
        await read('blobs', blob)
      return
    } catch (error) {
      if (deadline.aborted) throw new StarlingError('PEER_UNREACHABLE', describeError(error))
    }
  }
}
