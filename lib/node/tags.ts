import { maxWildcardCopies } from '../adapters/hosts-toml/wildcard-copies.ts'
import type { TagCheckOptions } from '../adapters/upstream/tag-check.ts'
import { offerFilter } from '../base/config/tag-policy.ts'
import { hasOutageException } from '../base/core/access-policy.ts'
import { isInCluster, type TagName } from '../base/core/cluster.ts'
import { complete, merge } from '../base/core/compose.ts'
import { type Digest, isDigest } from '../base/core/digest.ts'
import type { BlobName } from '../base/core/lookup.ts'
import { stopsLookups } from '../base/core/rate-limit.ts'
import type { AccessSettings, TagRules } from '../base/core/settings.ts'
import type { TagCheck } from '../base/core/tag-check.ts'
import { shareReads } from '../base/system/shared-reads.ts'
import { isInUse } from '../images/keep/keep-facts.ts'
import type { PulledName } from '../mirror/access/rules/pulling-pods.ts'
import { byDigest } from '../mirror/access/verdict.ts'
import { withdrawalProblems } from '../mirror/access/withdrawal-problems.ts'
import { FailedPulls } from '../mirror/activity/failed-pulls.ts'
import { diagnose } from '../mirror/activity/rules/pull-failure.ts'
import { buildFacts } from '../mirror/admission/build-facts.ts'
import { checkInOutage, createPredictions } from '../mirror/admission/predictions.ts'
import { ReplacedBuilds } from '../mirror/admission/replaced-builds.ts'
import { TagFacts } from '../mirror/admission/tag-facts.ts'
import { ClusterBuilds } from '../mirror/tags/cluster-builds.ts'
import { notesFile } from '../mirror/tags/notes-file.ts'
import { originalNamesIn } from '../mirror/tags/original-names.ts'
import { OutageHints } from '../mirror/tags/outage-hints.ts'
import { PrivateManifests } from '../mirror/tags/private-manifests.ts'
import { PullAttempts } from '../mirror/tags/pull-attempts.ts'
import { PullRecords, pulledNameOf } from '../mirror/tags/pull-records.ts'
import { RegistryPages } from '../mirror/tags/registry-pages.ts'
import { ServedPulls } from '../mirror/tags/served-pulls.ts'
import { TagNotes } from '../mirror/tags/tag-notes.ts'
import { TagPulls } from '../mirror/tags/tag-pulls.ts'
import type { NodeTags, PeerNetwork, PeerNetworkOptions } from '../mirror/wiring/peer-network-parts.ts'
import { createOutages, type OutageOptions } from './outages.ts'
import { StandaloneHost } from './standalone-host.ts'

interface Parts extends Pick<PeerNetwork, 'catalog' | 'membership' | 'machineTags'> {
  readonly tagRules: (registry: string) => TagRules
  readonly isMirrored: (registry: string) => boolean
  readonly imageAccess: Pick<PeerNetwork['imageAccess'], 'images' | 'settings' | 'checks' | 'withdrawals'>
}

type Options = OutageOptions & Pick<PeerNetworkOptions, 'metrics' | 'rng'>

/** Without kept copies, the cluster does not know which builds are in use. */
export const mayBeInUse = (
  catalog: Parts['catalog'],
  { keepUsed }: AccessSettings,
  build: BlobName,
): boolean => !keepUsed || isInUse(catalog, build)

/** Creates the services that resolve tags. */
export function createTags(options: Options, parts: Parts): NodeTags {
  const { config, upstream, registryClient: client, clock, rng, log, metrics } = options
  const { catalog, membership, machineTags, tagRules } = parts
  const { images, checks, withdrawals, settings: rules } = parts.imageAccess
  const filter = offerFilter(config)
  const isCurrent = (registry: string) => tagRules(registry).resolve === 'current'
  const facts = buildFacts({ catalog, client, images, rules })
  const records = new PullRecords()
  const pulls = new TagPulls(records, clock)
  const notes = new TagNotes({
    catalog,
    pulls,
    isEnabled: () => ['*', ...catalog.registries()].some(isCurrent),
    applies: ({ registry, repository, tag }) =>
      isCurrent(registry) && !filter.excludes(registry, repository, tag),
    async onPulled(name, digest) {
      const result = facts.isUnrestricted(name) ? await client.checkTag(name) : undefined
      if (result?.state === 'served' && result.digest === digest) notes.served(name, digest, true)
    },
    file: notesFile(config.dataDir, log),
    clock,
  })
  const builds = new ClusterBuilds({ catalog, machineTags, notes, images, tagRules })

  const originalsOf = originalNamesIn(catalog, tagRules)
  const originalOf = (registry: string, asked: string) => originalsOf(registry, asked)[0] ?? asked
  const withOriginal = ({ registry, repository }: Omit<BlobName, 'digest'>) => ({
    registry,
    repository: originalOf(registry, repository),
  })
  const isLimited = (registry: string) => stopsLookups(upstream.limitOf(registry))
  const isStillLimited = async (name: PulledName) =>
    isLimited(name.registry) && (await images.witnesses.check(name)) === 'limited'
  const host = new StandaloneHost(
    complete({ store: config.store, hasPods: options.listPods !== undefined, root: undefined }),
  )
  const attempts = new PullAttempts({
    records,
    originalOf,
    isLimited,
    isStillLimited,
    isStandalone: () => host.check(),
    listPods: options.listPods,
    listRunning: shareReads(async () => {
      if (config.store.type !== 'containerd') throw new Error('the store is not containerd')
      const { listRunningContainers } = await import('../adapters/stores/containerd/cri-pods.ts')
      return listRunningContainers(config.store.socket)
    }),
    clock,
  })
  const privateManifests = new PrivateManifests({
    client,
    isHeld: ({ registry, digest }) => isInCluster(catalog, registry, digest),
    isOpen: (manifest) => images.accessOf(byDigest(withOriginal(manifest), manifest.digest)).isOpen,
    clock,
  })
  const mayHaveKubelet = config.store.type !== 'containerd' || config.store.namespaces.includes('k8s.io')

  async function requestTag(name: TagName, how: TagCheckOptions) {
    const result = await upstream.checkTag(name, how)
    await checks.tagChecked(pulledNameOf(name), result)
    if (result.state === 'refused') images.refusedBy(name.registry)
    return result
  }

  async function check(name: TagName, how: TagCheckOptions = {}) {
    const isForPull = how.pull !== undefined || how.followsPull === true
    const request = () => requestTag(name, how)
    return isForPull ? attempts.check(pulledNameOf(name), request) : request()
  }

  const pages = new RegistryPages((registry, page) => catalog.hasLocal(registry, page), clock)
  const hasPage = pages.checked.bind(pages)
  const replaced = new ReplacedBuilds({
    listPods: options.listPods,
    isOwn: (name, digest) => notes.isOwn(name, digest),
  })
  // Registries delete old builds routinely.
  const withdrawn = () =>
    withdrawals
      .list()
      .filter(({ image, state }) => state !== 'deleted' || mayBeInUse(catalog, rules(), image))
  const stateless = merge(facts, {
    builds,
    notes,
    images,
    isWithdrawn: (name: TagName, digest: Digest, result: TagCheck): boolean =>
      images.withdrawalOf(merge(name, { digest })) !== undefined ||
      ('isBlocked' in result && !outages.declarations.has(name.registry)),
    hasOtherMirror: (registry: string) => rules().hasEmbeddedMirror?.(registry) === true,
    clock,
    metrics,
  })
  const newNodes = {
    resolver: new TagFacts(
      merge(stateless, { pulls: new TagPulls(new PullRecords(), clock), check: requestTag }),
    ),
    isDeclared: (registry: string): boolean => outages.declarations.has(registry),
    hostsOf: (registry: string) => client.allHostsOf(registry),
    limitOf: (registry: string) => upstream.limitOf(registry),
  }
  const resolver = new TagFacts(
    complete(stateless, {
      onDecision: (name, decision) => replaced.decided(name, decision),
      acceptsOldBuild: async (name) => outages.declarations.has(name.registry) || replaced.isAccepted(name),
      pulls,
      check,
      attempts: mayHaveKubelet ? attempts : undefined,
      recheck: shareReads((name: TagName) => client.recheckTag(name)),
      hasPage,
    }),
  )
  const usedRegistries = () =>
    [...new Set([...catalog.registries(), ...pulls.registries()])]
      .filter(isCurrent)
      .slice(0, maxWildcardCopies)
  const hints = new OutageHints({
    catalog,
    membership,
    builds,
    upstream,
    client,
    registries: usedRegistries,
    clock,
    rng,
    metrics,
  })
  const outages = createOutages(
    options,
    complete(parts, { builds, notes, attempts, hasPage, isStillLimited, hints }),
  )
  const isHeld = ({ registry, repository, reference }: PulledName) =>
    isDigest(reference)
      ? isInCluster(catalog, registry, reference)
      : builds.held({ registry, repository, tag: reference }).length > 0
  const failures = new FailedPulls(
    complete({
      pulls,
      filter,
      clock,
      originalsOf,
      check: (name) => check(name, { followsPull: true }),
      isHeld,
      heldBuilds: (name) => builds.held(name),
      repositoryOf({ registry, repository, reference: tag }) {
        const held = catalog.builds(registry, repository)
        const isPublic = held.some((digest) => facts.publicBy({ registry, repository, tag }, digest))
        return {
          isPrivate: held.length > 0 && !isPublic,
          tags: catalog.tags(registry, repository),
          isClosedInOutage: !hasOutageException(rules()),
        }
      },
      listPods: options.listPods,
      health: upstream.health,
      limitOf: (registry) => upstream.limitOf(registry),
      checkPart: (part, tag) => upstream.downloadFailed(part, tag),
    }),
  )
  const predictions = createPredictions({
    catalog,
    images,
    builds,
    machineTags,
    namespaces: outages.namespaces,
    resolver: new TagFacts(
      merge(stateless, { pulls: new TagPulls(new PullRecords(), clock), check: async () => checkInOutage }),
    ),
    settings: rules,
    isMirrored: parts.isMirrored,
    diagnose: (known, secrets) =>
      diagnose(merge(known, { step: 'name', check: checkInOutage } as const), 'down', {
        puller: { secrets, response: undefined },
        isRehearsal: true,
      }),
    isHeld,
    tagRules,
    filter,
    clock,
  })
  const served = new ServedPulls({ records, catalog, images, health: upstream.health })
  return complete(merge(outages, predictions), {
    builds,
    resolver,
    newNodes,
    notes,
    pulls,
    attempts,
    failures,
    privateManifests,
    pages,
    pullFailed: (name) => client.pullFailed(name),
    limits: {
      pullBegan: (name) => client.limits.pullBegan(withOriginal(name)),
      pullProceeds: (name) => client.limits.pullProceeds(withOriginal(name)),
    },
    served,
    hints,
    storeChanged(change) {
      notes.storeChanged(change)
      failures.storeChanged(change)
      served.storeChanged(change)
      privateManifests.storeChanged(change)
    },
    problems: () => [
      ...replaced.problems(),
      ...withdrawalProblems(withdrawn()),
      ...outages.declarations.problems(),
    ],
    usedRegistries,
  })
}
