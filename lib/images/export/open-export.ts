// An export runs in the command's own process, with containerd's socket and the node's key. The node has no route for it, so neither a pod
// nor the dashboard can start one.

import { mirrorAccess } from '../../adapters/hosts-toml/mirror-access.ts'
import { readStartupImages } from '../../adapters/kubernetes/startup-images.ts'
import { ContainerdClient } from '../../adapters/stores/containerd/client.ts'
import type { PodName } from '../../adapters/stores/containerd/pod-pins.ts'
import type { ArchiveImage } from '../../base/archive/write-archive.ts'
import { forEachBounded } from '../../base/core/bounded.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import { StarlingError, StarlingErrors } from '../../base/core/errors.ts'
import { formatPlatform, type Platform } from '../../base/core/platform.ts'
import { canonicalName, isInRepository, parseReference, type Reference } from '../../base/core/reference.ts'
import { hostPlatform } from '../../base/system/host-platform.ts'
import { backgroundRequestId } from '../copies/background.ts'
import { localMirror } from '../copies/mirror-client.ts'
import { peerContent, waitingForHolders } from '../copies/peer-content.ts'
import { openStoreReader, storeContent } from '../copies/store-content.ts'
import { withWriter } from '../copies/writer.ts'
import { archiveNames } from './archive-names.ts'
import { cannotExport, planImage } from './plan-image.ts'

const concurrentImages = 4

export interface ExportRequest {
  readonly references: readonly Reference[]
  /** Adds the images that a node needs to start a pod like this one. */
  readonly pod: PodName | undefined
  /** Further images for such a node, in the form of `criName`. The export succeeds without them. */
  readonly network?: readonly string[]
  readonly platform: Platform
  /** Omits the references that the cluster cannot serve, instead of failing. */
  readonly skipsMissing?: boolean | undefined
}

export interface Export extends AsyncDisposable {
  /** Readable until the export is disposed. */
  readonly images: readonly ArchiveImage[]
  /** The images of `network` that `images` lacks. They may be private. */
  readonly network: readonly ArchiveImage[]
  /** One message for each omitted image. */
  readonly missing: readonly string[]
}

/**
 * Finds every blob of the requested images, on this node or its peers.
 * @throws StarlingError NOT_FOUND, PEER_UNREACHABLE, STORE_UNAVAILABLE
 */
export async function openExport(
  config: NodeConfig,
  { references, pod, network = [], platform, skipsMissing }: ExportRequest,
): Promise<Export> {
  const startup = pod === undefined ? [] : await startupNames(config.store, pod)
  const names = [...archiveNames(startup, references)]
  const requested = new Set(names.flat(2).map(canonicalName))
  const networkNames = network.filter((name) => !requested.has(canonicalName(name)))
  const records = await withWriter(config.store, (writer) => writer.images())
  const spellings = Map.groupBy(records, ({ name }) => canonicalName(name))
  await using undo = new AsyncDisposableStack()
  const store = storeContent(undo.adopt(openStoreReader(config.store), (reader) => reader.close()))
  // The node's own images need neither a running node nor its certificates.
  const mirror = waitingForHolders(undo.use(localMirror(() => mirrorAccess(config))))

  const isOwnPlatform = formatPlatform(platform) === formatPlatform(hostPlatform())

  async function plan(name: string): Promise<ArchiveImage> {
    const reference = parseReference(name)
    const cluster = peerContent(mirror, reference, { nextId: () => backgroundRequestId })
    const held = spellings.get(canonicalName(name)) ?? []
    const own = (held.find((record) => record.name === name) ?? held[0])?.target
    // This build is known to start the node, whichever one the peers have under its tag.
    const isProven = [...startup, ...networkNames].includes(name) && isOwnPlatform
    // Containerd specifies no platform, and the mirror then also resolves a tag to a foreign image that a node has pulled.
    const resolve = async () =>
      reference.digest ??
      (await cluster.resolve(reference, isOwnPlatform ? undefined : platform, cannotExport)).digest
    const { digest, isPulled } =
      own !== undefined && isProven
        ? { digest: own, isPulled: false }
        : await resolve().then(
            (resolved) => ({ digest: resolved, isPulled: isOwnPlatform }),
            (error) => (own === undefined ? Promise.reject(error) : { digest: own, isPulled: false }),
          )
    // A manifest can list any digest, so a peer's image must not bypass the mirror's rules for this node's private layers.
    const isHeld = records.some(
      (record) => record.target === digest && isInRepository(record.name, reference),
    )
    return planImage({ name, digest, isPulled }, platform, isHeld ? [store, cluster] : [cluster])
  }

  const results = new Map<string, ArchiveImage | StarlingError>()
  await forEachBounded(names, concurrentImages, async ([name, aliases]) => {
    try {
      results.set(name, { ...(await plan(name)), aliases })
    } catch (error) {
      // No workload starts without the images for a new node.
      if (!(error instanceof StarlingError) || error.code !== 'NOT_FOUND' || startup.includes(name))
        throw error
      results.set(name, error)
    }
  })
  const ordered = names.flatMap(([name]) => results.get(name) ?? [])
  const images = ordered.filter((result): result is ArchiveImage => !(result instanceof StarlingError))
  const errors = ordered.filter((result) => result instanceof StarlingError)
  const [first, ...further] = errors
  if (first !== undefined && (!skipsMissing || images.length === 0)) {
    const advice = new StarlingError('NOT_FOUND', 'pass --skip-missing to export the other images')
    throw new StarlingErrors([first, ...further, ...(images.length > 0 ? [advice] : [])])
  }
  const missing = errors.map(({ message }) => message)
  const networkImages: ArchiveImage[] = []
  for (const name of networkNames) {
    try {
      networkImages.push(await plan(name))
    } catch (error) {
      if (!(error instanceof StarlingError)) throw error
      missing.push(error.message)
    }
  }
  const resources = undo.move()
  return { images, network: networkImages, missing, [Symbol.asyncDispose]: () => resources.disposeAsync() }
}

async function startupNames(store: NodeConfig['store'], pod: PodName): Promise<readonly string[]> {
  if (store.type !== 'containerd') {
    throw new StarlingError('USAGE', `a store of type ${store.type} does not know the images of a pod`, {
      hint: 'specify the images to export',
    })
  }
  using client = new ContainerdClient(store.socket)
  const { names, unknown } = await readStartupImages(client, pod)
  if (unknown.length === 0) return names
  throw new StarlingError(
    'NOT_FOUND',
    `containerd has no image for ${unknown.join(', ')} of the pod ${pod.name}`,
    {
      hint: 'select another node with --node',
    },
  )
}
