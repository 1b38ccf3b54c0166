// Connects `public.duringOutage` with the catalog, the tags and the registry.

import { advice } from '../base/core/advice.ts'
import type { CatalogService } from '../base/core/cluster.ts'
import { complete, merge } from '../base/core/compose.ts'
import { isDigest } from '../base/core/digest.ts'
import { StarlingError } from '../base/core/errors.ts'
import { isObject } from '../base/core/is-object.ts'
import type { AdminActions } from '../base/core/ops-view.ts'
import type { AccessSettings } from '../base/core/settings.ts'
import { someOf } from '../base/core/some-of.ts'
import type { TagCheck } from '../base/core/tag-check.ts'
import { shareReads } from '../base/system/shared-reads.ts'
import { userRecords } from '../images/keep/keep-facts.ts'
import { tagMark } from '../images/keep/plan/cluster.ts'
import { decidingUrls } from '../mirror/access/deciding-urls.ts'
import { DeclaredOutages, declarationsFile, maxDeclaredMs } from '../mirror/access/declared-outages.ts'
import { LimitedPulls } from '../mirror/access/limited-pulls.ts'
import type { PulledName } from '../mirror/access/rules/pulling-pods.ts'
import { SilentRegistries } from '../mirror/access/silent-registries.ts'
import { OutageFacts, type UseRecords } from '../mirror/admission/outage-facts.ts'
import type { ClusterBuilds } from '../mirror/tags/cluster-builds.ts'
import type { OutageHints } from '../mirror/tags/outage-hints.ts'
import type { PullAttempts } from '../mirror/tags/pull-attempts.ts'
import { tagOf } from '../mirror/tags/pull-records.ts'
import { newest } from '../mirror/tags/rules/builds.ts'
import type { TagNotes } from '../mirror/tags/tag-notes.ts'
import type { LastUse, PeerNetwork, PeerNetworkOptions } from '../mirror/wiring/peer-network-parts.ts'

export type OutageOptions = Pick<
  PeerNetworkOptions,
  'config' | 'registryClient' | 'upstream' | 'listPods' | 'readNamespace' | 'clock' | 'log'
>

interface Parts {
  readonly catalog: CatalogService
  readonly imageAccess: Pick<PeerNetwork['imageAccess'], 'images' | 'settings'>
  readonly builds: Pick<ClusterBuilds, 'held' | 'choose' | 'chooseAmong' | 'mayChoose'>
  readonly notes: Pick<TagNotes, 'of' | 'isOwn'>
  readonly hints: Pick<OutageHints, 'declared'>
  readonly attempts: Pick<PullAttempts, 'refusalOf' | 'hasLaterSecret' | 'hasTriedAll'>
  readonly isStillLimited: (name: PulledName) => Promise<boolean>
  readonly hasPage: (registry: string, check: TagCheck) => boolean
}

const hasRecords = (settings: AccessSettings) =>
  settings.outageAudience === 'namespaces' && settings.keepUsed !== undefined

export function createOutages(
  options: OutageOptions,
  { catalog, imageAccess, builds, notes, attempts, hasPage, isStillLimited, hints }: Parts,
) {
  const { config, registryClient: client, upstream, listPods, readNamespace, clock, log } = options
  const { images, settings } = imageAccess
  const servesAnyPod = () => settings().outageAudience === 'all'
  const declarations = new DeclaredOutages(
    complete({
      catalog,
      clock,
      // Under `credentials`, a declaration also overrules the registry's withdrawal of a public image.
      isEnabled: () => settings().mode !== 'list' || hasRecords(settings()) || servesAnyPod(),
      whileDeclared: (isNew) => hints.declared(isNew),
      file: declarationsFile(config.dataDir, log),
    }),
  )
  let lastUseMs: LastUse | undefined
  const followUses = (source: LastUse) => {
    lastUseMs = source
  }
  const records: UseRecords = {
    hasRun: userRecords(catalog, settings, (build, userId) => lastUseMs?.(build, userId)),
    buildsIn: ({ registry, repository }) =>
      hasRecords(settings()) ? catalog.builds(registry, repository) : [],
    isOwn: (name, digest) => notes.isOwn(tagOf(name), digest),
    taggedMs(pulled, digest) {
      if (isDigest(pulled.reference)) return undefined
      const name = tagOf(pulled)
      const mark = tagMark(merge(name, { digest }), name.tag)
      const times = catalog
        .markValues(
          name.registry,
          mark.repository,
        )(mark.text)
        .map(({ value }) => value)
      if (builds.held(name).includes(digest))
        times.push(1000 * newest(notes.of(name).filter((note) => note.digest === digest)))
      return times.length === 0 ? undefined : Math.max(...times)
    },
  }
  const silence = new SilentRegistries(
    complete({
      check: (image) =>
        upstream.checkTag(tagOf(image), {
          stopsAtLogin: true,
          findsPages: true,
          pull: { hasSecondEntry: true },
        }),
      fails: async (image) => (await images.witnesses.check(image, 'patient')) === 'down',
      hasJustRefused: (image) => attempts.refusalOf(image) !== undefined,
      hasLaterSecret: (image) => attempts.hasLaterSecret(image),
      hasSilentEndpoint: (registry) => client.silentEndpoints().some((one) => one.registry === registry),
      confirmOutage: (image) => images.confirmOutage(image),
      hasPage,
      clock,
    }),
  )
  const endsAtLimit = shareReads((name: PulledName) => client.endsAtLimit(tagOf(name)))
  const namespaces = new OutageFacts({
    limits: new LimitedPulls({
      isLimited: async (name) => (await isStillLimited(name)) && endsAtLimit(name),
      clock,
    }),
    audience: () => settings().outageAudience,
    // A layer must not resolve as an image, because it could be a manifest that the registry has never validated.
    held: (name) =>
      isDigest(name.reference)
        ? catalog.builds(name.registry, name.repository).filter((digest) => digest === name.reference)
        : builds.held(tagOf(name)),
    choose: async (name) =>
      isDigest(name.reference) ? name.reference : (await builds.choose(tagOf(name))).digest,
    hasNoEndpoint: (registry) => settings().hasNoUpstream?.(registry) === true,
    hasNeverResponded: (registry) => images.unverified.hasNeverResponded(registry),
    hasTriedAll: (name) => attempts.hasTriedAll(name),
    failsForContainerd: shareReads((name) => client.failsForContainerd(tagOf(name))),
    images,
    records,
    silence,
    async hasNodeCredentials(registry) {
      const hosts = await client.allHostsOf(registry).catch(() => undefined)
      return hosts?.some((host) => host.hasCredentials || host.hasClientCertificate) === true
    },
    listPods,
    readNamespace,
    listSandboxes: shareReads(async () => {
      if (config.store.type !== 'containerd') throw new Error('the store is not containerd')
      const { listPodSandboxes } = await import('../adapters/stores/containerd/cri-pods.ts')
      return listPodSandboxes(config.store.socket)
    }),
    log: log.child({ part: 'registry' }),
    isDeclared: (registry) => declarations.has(registry),
    newestOf: (name, digests) =>
      builds.chooseAmong(tagOf(name), digests, (digest) => (records.taggedMs(name, digest) ?? 0) / 1000),
    mayChoose: (name) => builds.mayChoose(tagOf(name)),
    manifestUrls: (image, isReported) => decidingUrls(image, isReported, client, images.witnesses),
  })
  return { namespaces, declarations, followUses }
}

/** The action `outage-declare` of the ops API. It takes `{ registry, forMs }` or nothing, and returns all declarations. */
export function outageActions(network: () => PeerNetwork | undefined): AdminActions<`outage-${string}`> {
  return {
    async 'outage-declare'(body) {
      const { registry, forMs } = isObject(body) ? body : {}
      const current = network()
      if (current === undefined)
        throw new StarlingError('OPS_UNAVAILABLE', 'this node is not sharing images now', {
          hint: `see ${advice.command('status')}`,
        })
      const { catalog, tags } = current
      if (registry === undefined) return { outages: tags.declarations.list() }
      if (!tags.declarations.isEnabled)
        throw new StarlingError(
          'USAGE',
          'no private image is served in an outage, so a declaration would have no effect',
          {
            hint: advice.either({
              pod: advice.set({ 'public.duringOutage': 'namespaces', 'keepUsed.enabled': true }),
              host: `if every client may read every private image, ${advice.set({ 'public.duringOutage': true })}`,
            }),
          },
        )
      if (typeof registry !== 'string' || !catalog.registries().includes(registry))
        throw new StarlingError(
          'NOT_FOUND',
          `the cluster mirrors no registry ${String(registry).slice(0, 300)}`,
          {
            hint: `use its name from the images, with any port: ${someOf(catalog.registries(), 10)}`,
          },
        )
      if (typeof forMs !== 'number' || !(forMs >= 0 && forMs <= maxDeclaredMs))
        throw new StarlingError('USAGE', 'a declaration can last up to 7d', {
          hint: 'repeat it to prolong it',
        })
      await tags.declarations.declare(registry, forMs)
      return { outages: tags.declarations.list() }
    },
  }
}
