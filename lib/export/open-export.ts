// An export runs in the command's own process, with containerd's socket and the node's key. The node has no route for it, so neither a pod
// nor the dashboard can start one.

import type { ArchiveImage } from '../archive/write-archive.ts'
import { mirrorAccess } from '../config/hosts/configure.ts'
import { MirrorClient, type MirrorRequest } from '../copies/mirror-client.ts'
import { openStoreReader, storeContent } from '../copies/store-content.ts'
import { withWriter } from '../copies/writer.ts'
import type { NodeConfig } from '../core/config.ts'
import { StarlingError } from '../core/errors.ts'
import { formatPlatform, type Platform } from '../core/platform.ts'
import { parseReference, parseStoredName, type Reference } from '../core/reference.ts'
import { criName, readStartupImages } from '../kubernetes/startup-images.ts'
import { ContainerdClient } from '../stores/containerd/client.ts'
import type { PodName } from '../stores/containerd/pod-pins.ts'
import { hostPlatform } from '../system/host-platform.ts'
import { mirrorContent } from './mirror-content.ts'
import { planImage } from './plan-image.ts'

export interface ExportRequest {
  readonly references: readonly Reference[]
  /** Adds the images that a node needs to start a pod like this one. */
  readonly pod: PodName | undefined
  readonly platform: Platform
}

export interface Export extends AsyncDisposable {
  /** Readable until the export is disposed. */
  readonly images: readonly ArchiveImage[]
}

/**
 * Finds every blob of the requested images, on this node or its peers.
 * @throws StarlingError NOT_FOUND, PEER_UNREACHABLE, STORE_UNAVAILABLE
 */
export async function openExport(
  config: NodeConfig,
  { references, pod, platform }: ExportRequest,
): Promise<Export> {
  const startup = pod === undefined ? [] : await startupNames(config.store, pod)
  const records = await withWriter(config.store, (writer) => writer.images())
  await using undo = new AsyncDisposableStack()
  const store = storeContent(undo.adopt(openStoreReader(config.store), (reader) => reader.close()))
  // The node's own images need neither a running node nor its certificates.
  let client: MirrorClient | undefined
  undo.defer(() => client?.close())
  async function ask(request: MirrorRequest) {
    client ??= await MirrorClient.open(mirrorAccess(config))
    return client.ask(request)
  }

  async function plan(name: string): Promise<ArchiveImage> {
    const reference = parseReference(name)
    const cluster = mirrorContent({ ask }, reference)
    const own = records.find((record) => record.name === name)?.target
    // This build is known to start Starling, whichever one the peers have under its tag.
    const isProven = startup.includes(name) && formatPlatform(platform) === formatPlatform(hostPlatform())
    const digest =
      own !== undefined && isProven
        ? own
        : await cluster.resolve(platform).catch((error) => own ?? Promise.reject(error))
    // A manifest can list any digest, so a peer's image must not bypass the mirror's rules for this node's private layers.
    const isHeld = records.some(
      (record) => record.target === digest && isInRepository(record.name, reference),
    )
    return planImage({ name, digest }, platform, isHeld ? [store, cluster] : [cluster])
  }

  const images: ArchiveImage[] = []
  for (const name of new Set([...startup, ...references.map(criName)])) images.push(await plan(name))
  const resources = undo.move()
  return { images, [Symbol.asyncDispose]: () => resources.disposeAsync() }
}

function isInRepository(name: string, { registry, repository }: Reference): boolean {
  const stored = parseStoredName(name)
  return stored?.registry === registry && stored.repository === repository
}

async function startupNames(store: NodeConfig['store'], pod: PodName): Promise<readonly string[]> {
  if (store.type !== 'containerd') {
    throw new StarlingError('USAGE', `a store of type ${store.type} does not know the images of a pod`, {
      hint: 'specify the images to export',
    })
  }
  const client = new ContainerdClient(store.socket)
  const { names, unknown } = await readStartupImages(client, pod).finally(() => client.close())
  if (unknown.length === 0) return names
  throw new StarlingError(
    'NOT_FOUND',
    `containerd has no image for ${unknown.join(', ')} of the pod ${pod.name}`,
    {
      hint: 'select another node with --node',
    },
  )
}
