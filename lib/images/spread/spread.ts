import { LRUCache } from 'lru-cache'
import type { RegistryClient } from '../../adapters/upstream/registry-client.ts'
import {
  distinctParts,
  type ImagePart,
  type ReadManifest,
  readPlatformParts,
} from '../../base/archive/image-parts.ts'
import type { NodeSettings } from '../../base/config/settings-watcher.ts'
import { offerFilter, resolveTagsOf } from '../../base/config/tag-policy.ts'
import { rightsOf } from '../../base/core/client.ts'
import { isMirrored } from '../../base/core/cluster.ts'
import type { BlobReader, ContentStore } from '../../base/core/content-store.ts'
import type { KeyPair } from '../../base/core/credentials.ts'
import { type Digest, isDigest } from '../../base/core/digest.ts'
import { StarlingError } from '../../base/core/errors.ts'
import type { Subscribable } from '../../base/core/ports.ts'
import { parseReference, type Reference } from '../../base/core/reference.ts'
import type { ImagePuller } from '../../base/core/spread.ts'
import { hostPlatform } from '../../base/system/host-platform.ts'
import { readAuthority } from '../../cluster/trust/authority.ts'
import { isListedPrivate } from '../../mirror/access/rules/image-access.ts'
import type { NewEvent } from '../../mirror/activity/event-log.ts'
import type { Transfers } from '../../mirror/activity/transfers.ts'
import type { PeerNetwork } from '../../mirror/wiring/peer-network-parts.ts'
import { imageDisks } from '../copies/disk-watch.ts'
import type { Measured } from './image-fetcher.ts'
import { createSpreadService, type SpreadOptions, type SpreadService } from './service.ts'
import type { SpreadUpstream } from './upstream.ts'

const maxHolders = 1000

export interface NodeSpreadOptions extends Pick<SpreadOptions, 'credentials' | 'clock' | 'log' | 'metrics'> {
  readonly settings: Subscribable<NodeSettings>
  readonly network: () => PeerNetwork | undefined
  readonly transfers: Transfers
  /** The digest to which the cluster's list of imports points a name. */
  readonly declaredDigest: (name: string) => Digest | undefined
  readonly upstream: Pick<SpreadUpstream, 'isReachable'>
  readonly registryClient: Pick<RegistryClient, 'requestManifest'>
  /** Writes images from peers to the store, without CRI. */
  readonly peerPuller: () => ImagePuller
  readonly emit: (event: NewEvent) => void
  /** Applies an additional download rate limit, or removes it if undefined. */
  readonly limitDownloads: (bytesPerSecond: number | undefined) => void
  /** Defined only on servers. */
  readonly serverCa: (() => KeyPair) | undefined
}

/** Connects the pre-pull service to this node's store, mirror and keys. */
export function createNodeSpread(options: NodeSpreadOptions): SpreadService {
  const { settings, credentials, network, transfers, clock, metrics } = options
  const content = new SpreadContent()
  return createSpreadService({
    credentials,
    clock,
    metrics,
    log: options.log.child({ part: 'spread' }),
    isAllowed: () => settings.current().config.spread,
    isMirrored: (registry) => isMirrored(settings.current().mirrors, registry),
    nameOf: (peerId) => network()?.membership.get(peerId)?.record.name ?? peerId,
    emit: (event) => options.emit({ kind: 'spread', ...event }),
    holders(reference) {
      const catalog = network()?.catalog
      const { registry, repository, tag = 'latest' } = reference
      const found = reference.digest === undefined ? catalog?.findTag(registry, repository, tag) : undefined
      const digest = reference.digest ?? (found?.state === 'agreed' ? found.digest : undefined)
      if (catalog === undefined || digest === undefined) return []
      return (
        catalog.completeHolders(registry, digest) ?? catalog.findHolders(registry, digest, maxHolders).peers
      )
    },
    isPrivate: (reference) => isPrivate(settings.current(), reference),
    upstream: createSpreadUpstream(options),
    importedDigest: async (name) => options.declaredDigest(name) ?? nodeImport(network(), name),
    limit: options.limitDownloads,
    puller: () => openPuller(settings.current(), options.peerPuller()),
    requestedRoot(reference, sinceMs) {
      const asked = transfers.recent((report) => {
        const request = rightsOf(report).downloadsForNode ? report.content : undefined
        return (
          request?.kind === 'manifests' &&
          request.repository === reference.repository &&
          report.registry === reference.registry &&
          isDigest(request.target)
        )
      })
      return asked.findLast(({ startedAt }) => Date.parse(startedAt) >= sinceMs)?.target as Digest | undefined
    },
    async measure(reference, digest) {
      const from = network()
      if (from === undefined) return undefined
      const { registry, repository } = reference
      return content.measure(digest, from.store, (part) =>
        from.manifests.read({ registry, repository, digest: part }),
      )
    },
    disk: () => imageDisks(network()?.store.source()),
    defaultMaxDiskPercent: () => settings.current().config.diskLimits.admit,
    async authority(folder) {
      const { trustAuthority: own, trustKubelet } = settings.current().config
      if (folder !== undefined) return (await readAuthority(folder, clock.wallMs())).serverCa
      if (options.serverCa !== undefined) return options.serverCa()
      if (own !== undefined) return (await readAuthority(own, clock.wallMs())).serverCa
      throw new StarlingError(
        'USAGE',
        "this node does not have the cluster's CA key, which signs pre-pull orders",
        {
          hint:
            trustKubelet !== undefined
              ? `with kubelet certificates, add --as-pods`
              : 'run the command on a server, or pass the ca directory from starling trust init with --authority DIR',
        },
      )
    },
  })
}

function createSpreadUpstream({
  settings,
  network,
  upstream,
  registryClient,
}: NodeSpreadOptions): SpreadUpstream {
  return {
    isReachable: (registry) => upstream.isReachable(registry),
    mirrorResolves(reference) {
      const { registry, repository, tag = 'latest' } = reference
      const current = settings.current()
      const state = network()?.catalog.findTag(registry, repository, tag).state ?? 'unknown'
      return (
        state !== 'unknown' &&
        resolveTagsOf(current.config, registry) !== false &&
        !isPrivate(current, reference)
      )
    },
    bypassMirror(reference) {
      const tags = network()?.bypassedTags
      tags?.add(reference)
      return { [Symbol.dispose]: () => void tags?.delete(reference) }
    },
    async manifestStatuses({ registry, repository, tag = 'latest', digest }) {
      const responses = await registryClient.requestManifest(registry, {
        repository,
        reference: digest ?? tag,
      })
      return responses.map(({ status }) => status).filter((status) => typeof status === 'number')
    },
  }
}

/** The build of a single node's import, if that takes precedence over the registry on this platform. */
async function nodeImport(network: PeerNetwork | undefined, name: string): Promise<Digest | undefined> {
  const { registry, repository, tag = 'latest', digest } = parseReference(name)
  const [builds, tagName] = [network?.tags.builds, { registry, repository, tag }]
  if (digest !== undefined || !builds?.imports(tagName).length) return undefined
  const build = await builds.choose(tagName)
  return build.isImport ? build.digest : undefined
}

/** Whether an image requires `--private`. */
function isPrivate({ config }: NodeSettings, { registry, repository, tag }: Reference): boolean {
  // Without a list, the registry decides. An order has no more access than a pod without a pull secret.
  const isNamed = isListedPrivate(config.access, { registry, repository })
  return isNamed || offerFilter(config).excludes(registry, repository, tag)
}

/** Pulls through CRI if it is available. Otherwise Starling writes to the store itself. */
async function openPuller({ config }: NodeSettings, own: ImagePuller): Promise<ImagePuller> {
  if (config.store.type === 'containerd') {
    const { openCriPuller } = await import('../../adapters/stores/containerd/puller.ts')
    const puller = await openCriPuller(config.store, { platform: hostPlatform(), hostDir: config.certsDir })
    if (puller !== undefined) return { ...puller, copy: own.pull }
  }
  return own
}

/** Measures how many bytes of an image are in a store. */
class SpreadContent {
  readonly #known = new LRUCache<Digest, readonly ImagePart[]>({ max: 64 })
  #reader: { readonly store: ContentStore; readonly reader: BlobReader } | undefined

  async measure(digest: Digest, store: ContentStore, read: ReadManifest): Promise<Measured | undefined> {
    const known = this.#known.get(digest) ?? (await this.#parts(digest, read))
    if (known === undefined) return undefined
    if (this.#reader?.store !== store) {
      void this.#reader?.reader.close()
      this.#reader = { store, reader: store.reader() }
    }
    const { reader } = this.#reader
    let bytes = 0
    let allBytes = 0
    for (const { digest: part, sizeBytes } of known) {
      allBytes += sizeBytes
      const reached = await reachedBytes(reader, part)
      bytes += reached === 'whole' ? sizeBytes : reached
    }
    return { bytes, sizeBytes: allBytes }
  }

  async #parts(digest: Digest, read: ReadManifest): Promise<readonly ImagePart[] | undefined> {
    const found = await readPlatformParts({ digest }, hostPlatform(), read).catch(() => undefined)
    if (found === undefined || found.problem !== undefined) return undefined
    const parts = distinctParts([...found.manifests, ...found.blobs])
    this.#known.set(digest, parts)
    return parts
  }
}

async function reachedBytes(reader: BlobReader, digest: Digest): Promise<number | 'whole'> {
  try {
    const blob = await reader.open(digest)
    await blob?.close()
    if (blob !== undefined) return 'whole'
    const growing = await reader.openGrowing?.(digest)
    if (growing === undefined) return 0
    try {
      return (await growing.look()).reachedBytes
    } finally {
      await growing.close()
    }
  } catch {
    return 0
  }
}
