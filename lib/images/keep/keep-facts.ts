// Connects kept images with the catalog, the member list and the access rules.

import { readPlatformParts } from '../../base/archive/image-parts.ts'
import { type Entry, isBuild, sourceOf } from '../../base/archive/import-entries.ts'
import { offerFilter } from '../../base/config/tag-policy.ts'
import type { CatalogService } from '../../base/core/cluster.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import type { Digest } from '../../base/core/digest.ts'
import type { KeptImage } from '../../base/core/kept-image.ts'
import type { BlobName } from '../../base/core/lookup.ts'
import { createLru } from '../../base/core/lru.ts'
import { isReachable, type Member } from '../../base/core/peer.ts'
import type { AccessSettings } from '../../base/core/settings.ts'
import { hostPlatform } from '../../base/system/host-platform.ts'
import { newest } from '../../mirror/tags/rules/builds.ts'
import type { LastUse, PeerNetwork } from '../../mirror/wiring/peer-network-parts.ts'
import { buildMark, type KeepCluster, type KeepNode, unkeptMark, userMark } from './plan/cluster.ts'
import type { LocalBuild, LocalImages } from './plan/local-images.ts'
import type { KeepPolicy } from './plan/policy.ts'
import { rulesMark, type ServerRulesOptions } from './server-rules.ts'

const maxIndexes = 4096

const canKeep = ({ self, state }: Member) => self || isReachable(state)

export interface ClusterSources {
  readonly catalog: Pick<CatalogService, 'registries' | 'markValues' | 'completeHolders' | 'tagHolders'>
  readonly membership: Pick<PeerNetwork['membership'], 'self' | 'members' | 'get' | 'registriesOf'>
  readonly tags: Pick<PeerNetwork['tags'], 'notes'>
}

/** Returns the view for one plan, which caches its lists of nodes. */
export function keepCluster(
  { catalog, membership, tags }: ClusterSources,
  hasNotes: (registry: string) => boolean,
): KeepCluster {
  const nodes = new Map<string, readonly KeepNode[]>()
  const mirrors = ({ self, record }: Member, registry: string) =>
    self || membership.registriesOf(record.peerId)?.includes(registry) !== false
  return {
    self: membership.self().record,
    registries: () => catalog.registries(),
    nodes: (registry) =>
      nodes.getOrInsertComputed(registry, () =>
        (catalog.registries().includes(registry) ? membership.members() : []).flatMap((member) =>
          canKeep(member) && mirrors(member, registry) ? member.record : [],
        ),
      ),
    marked({ registry, repository, text }) {
      const find = catalog.markValues(registry, repository)
      return find(text).flatMap(({ peerId, value }) => {
        const node = membership.get(peerId)?.record
        return node === undefined ? [] : { node, value }
      })
    },
    holders: ({ registry, digest }, blobs) => catalog.completeHolders(registry, digest, blobs) ?? [],
    builds: ({ registry, repository }, tag) =>
      catalog.tagHolders(registry, repository, tag).map(({ digest }) => digest),
    formerTags: (build) => tags.notes.formerTags(build),
    notedMs({ registry, repository, digest }, tag) {
      if (!hasNotes(registry)) return undefined
      const notes = tags.notes
        .of({ registry, repository, tag }, digest)
        .filter((one) => one.digest === digest)
      return 1000 * newest(notes)
    },
  }
}

/** Whether a container has used a build within the period of `keepUsed`, or its copies have outlasted that. */
export function isInUse(catalog: Pick<CatalogService, 'markValues'>, build: BlobName): boolean {
  return [buildMark(build), unkeptMark(build)].some(({ registry, repository, text }) =>
    catalog
      .markValues(
        registry,
        repository,
      )(text)
      .some(({ value }) => value > 0),
  )
}

/**
 * Returns `UseRecords.hasRun`, which ignores a record whose last use is before `sinceMs`. A record lasts as long as the build's copies,
 * or without any, until the build's period ends.
 * @param lastUseHereMs covers this node's users, for which the copies may have no capacity
 */
export function userRecords(
  catalog: Pick<CatalogService, 'markValues'>,
  settings: () => AccessSettings,
  lastUseHereMs?: LastUse,
) {
  return (build: BlobName, userId?: string, sinceMs = 0): boolean => {
    const { keepUsed, outageAudience } = settings()
    if (keepUsed === undefined || outageAudience !== 'namespaces') return false
    const { registry, repository, text } = userMark(build, userId)
    const records = catalog.markValues(registry, repository)(text)
    if (records.some(({ value }) => value >= sinceMs)) return true
    const usedMs = userId === undefined ? undefined : lastUseHereMs?.(build, userId)
    return usedMs !== undefined && usedMs >= sinceMs && isInUse(catalog, build)
  }
}

export function ruleServers({ catalog, membership }: PeerNetwork): ReturnType<ServerRulesOptions['servers']> {
  const announced = catalog
    .registries()
    .map(rulesMark)
    .flatMap(({ registry, repository, text }) => catalog.markValues(registry, repository)(text))
  return membership
    .members()
    .flatMap((member) => (member.record.role === 'server' && canKeep(member) ? member.record.peerId : []))
    .sort()
    .map((peerId) => ({ peerId, revision: announced.find((one) => one.peerId === peerId)?.value }))
}

/**
 * The parts of the policy that follow from other settings and from the declared imports.
 * @param isRemoving whether this node has yet to apply the removal of an import, which a new copy could outlast
 */
export function imageTests(
  config: NodeConfig,
  imports: readonly Entry[],
  isRemoving: (digest: Digest) => boolean,
): Pick<KeepPolicy, 'isExcluded' | 'hasImports'> {
  const filter = offerFilter(config)
  const pathOf = ({ registry, repository }: BlobName) => `${registry}/${repository}`
  const declared = Map.groupBy(imports.filter(isBuild).map(sourceOf), pathOf)
  return {
    isExcluded(image) {
      const { registry, repository, digest, tags, isImport } = image
      if (declared.get(pathOf(image))?.some((one) => one.digest === digest)) return true
      if (isImport && isRemoving(digest)) return true
      if (tags.length === 0) return filter.excludes(registry, repository)
      return tags.every(({ tag }) => filter.excludes(registry, repository, tag))
    },
    hasImports: (image) => declared.has(pathOf(image)),
  }
}

/** Returns `KeepReconcilerOptions.describe`. */
export function buildDescriber(
  local: LocalImages,
  network: () => Pick<PeerNetwork, 'catalog' | 'manifests' | 'imageAccess'> | undefined,
): (build: LocalBuild) => Promise<KeptImage | undefined> {
  const paths = createLru<Digest, readonly Digest[]>(maxIndexes)

  async function pathOf(build: LocalBuild): Promise<readonly Digest[]> {
    const stored = local.manifestsIn(build.digest)
    const known = stored.length === 0 ? stored : paths.get(build.digest)
    if (known !== undefined) return known
    const read = async (digest: Digest) =>
      local.blob(digest) && network()?.manifests.read({ ...build, digest })
    const { manifests, problem } = await readPlatformParts(build, hostPlatform(), read)
    // An image of another platform can run in an emulator.
    if (problem !== undefined) return stored.slice(0, 1)
    const path = manifests.slice(1).map(({ digest }) => digest)
    paths.set(build.digest, path)
    return path
  }

  return async (build) => {
    const { registry, repository, digest } = build
    const current = network()
    if (!current?.catalog.hasLocal(registry, digest)) return undefined
    const path = await pathOf(build)
    const { requests, grantsOf } = current.imageAccess
    // A copy has its repository's source label, so it must not turn a mere name into a right to the content.
    if (![digest, ...path].every((one) => requests.canServe({ registry, repository, digest: one })))
      return undefined
    const { wasServed, importProof } = grantsOf(build)
    return { ...build, path, isImport: !wasServed && (build.isImport || importProof !== undefined) }
  }
}
