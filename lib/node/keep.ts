import { LRUCache } from 'lru-cache'
import type { NodeSettings } from '../config/settings-watcher.ts'
import type { CatalogService } from '../core/cluster.ts'
import type { KeepConfig } from '../core/config.ts'
import type { Digest } from '../core/digest.ts'
import type { Clock, Logger, Subscribable } from '../core/ports.ts'
import { isUnderPrefix } from '../core/prefixes.ts'
import { formatReference, parseReference, type Reference } from '../core/reference.ts'
import { hostPlatform } from '../import/platform.ts'
import { CopyReconciler } from '../spread/copy-reconciler.ts'
import type { KeptImage } from '../spread/plan/keep-copies.ts'
import type { SpreadService } from '../spread/service.ts'
import { imageParts } from './image-parts.ts'
import type { PeerNetwork } from './peer-network-parts.ts'
import { holdersOf, privateImages } from './spread.ts'

const maxSizes = 50_000
/** An image may not exist for the server's own architecture. */
const architectures = [process.arch, 'x64', 'arm64']

export interface NodeReconcilerOptions {
  readonly settings: Subscribable<NodeSettings>
  readonly network: () => PeerNetwork | undefined
  readonly spread: Pick<SpreadService, 'order'>
  readonly clock: Clock
  readonly log: Logger
}

/** Connects the `CopyReconciler` to this server's catalog and membership. */
export function createCopyReconciler({
  settings,
  network,
  spread,
  clock,
  log,
}: NodeReconcilerOptions): CopyReconciler {
  const sizes = new LRUCache<Digest, number>({ max: maxSizes })
  return new CopyReconciler({
    members: () => network()?.membership.members() ?? [],
    images: (rules) => keptImages(rules, settings.current(), network()),
    async sizeOf({ name, digest }) {
      const known = sizes.get(digest) ?? (await imageSize(name, digest, network()))
      if (known !== undefined) sizes.set(digest, known)
      return known
    },
    order: spread.order,
    clock,
    log: log.child({ part: 'keep' }),
  })
}

/** The download size in bytes, or undefined if no node serves the manifest. */
export async function imageSize(
  name: string,
  digest: Digest,
  network: Pick<PeerNetwork, 'manifests'> | undefined,
): Promise<number | undefined> {
  const { registry, repository } = parseReference(name)
  const read = async (part: Digest) => network?.manifests.read({ registry, repository, digest: part })
  for (const architecture of architectures) {
    const parts = await imageParts(digest, hostPlatform(architecture), read)
    if (parts.length === 0) return undefined
    if (!parts.some(({ kind }) => kind === 'config')) continue
    return parts.reduce((sum, { sizeBytes }) => sum + (sizeBytes ?? 0), 0)
  }
  return undefined
}

/** Lists the images that match the rules. */
export function keptImages(
  rules: KeepConfig['rules'],
  settings: NodeSettings,
  network: Pick<PeerNetwork, 'catalog'> | undefined,
): KeptImage[] {
  if (network === undefined) return []
  const { catalog } = network
  const isPrivate = privateImages(settings)
  const held = Map.groupBy(heldImages(catalog), ({ reference }) => reference.registry)
  const found = new Map<string, KeptImage>()
  for (const { images, copies } of rules) {
    for (const [registry, all] of held) {
      if (images.split('/')[0] !== registry) continue
      for (const { reference, digest } of all) {
        const name = formatReference(reference)
        if (
          !isUnderPrefix([images], registry, reference.repository) ||
          found.has(name) ||
          isPrivate(reference)
        )
          continue
        found.set(name, { name, digest, copies, holders: new Set(holdersOf(catalog, registry, digest)) })
      }
    }
  }
  return [...found.values()]
}

/**
 * Replication must not decide a dispute, so disputed tags are skipped. Nodes usually differ on `latest`, whose images
 * are then kept by digest.
 */
function* heldImages(catalog: CatalogService): Generator<{ reference: Reference; digest: Digest }> {
  for (const registry of catalog.registries()) {
    for (const repository of catalog.repositories(registry)) {
      for (const tag of catalog.tags(registry, repository)) {
        const found = catalog.findTag(registry, repository, tag)
        if (found.state === 'agreed')
          yield { reference: { registry, repository, tag, digest: undefined }, digest: found.digest }
      }
    }
  }
  for (const { registry, repository, tag, digest, listedOnly } of catalog.eachTag()) {
    if (listedOnly !== true) continue
    const keepsTag = tag !== '' && catalog.findLatest(registry, repository).state === 'agreed'
    const name = keepsTag ? { tag, digest: undefined } : { tag: undefined, digest }
    yield { reference: { registry, repository, ...name }, digest }
  }
}
