// Predicts pulls while their registry is down. The pull's own code decides on the node's real facts, and only the registry's condition is
// replaced. No prediction changes anything or contacts a registry.

import { advice } from '../../base/core/advice.ts'
import type { CatalogService } from '../../base/core/cluster.ts'
import { type Digest, isDigest } from '../../base/core/digest.ts'
import type { LookupMiss, LookupQuery, MirrorEntry, Miss } from '../../base/core/lookup.ts'
import type { PodFacts } from '../../base/core/pods.ts'
import type { Clock, Logger, Metrics } from '../../base/core/ports.ts'
import type { OfferFilter } from '../../base/core/reference.ts'
import type { AccessSettings, TagRules } from '../../base/core/settings.ts'
import type { OpenImages } from '../access/open-images.ts'
import type { ImageReason } from '../access/rules/image-access.ts'
import type { PulledName } from '../access/rules/pulling-pods.ts'
import type { HeldImage } from '../access/verdict.ts'
import type { ClusterBuilds } from '../tags/cluster-builds.ts'
import type { MachineTags } from '../tags/machine-tags.ts'
import { tagOf } from '../tags/pull-records.ts'
import type { OutageFacts, PodScene } from './outage-facts.ts'
import { createReferences, isSharedTag } from './references.ts'
import type { TagFacts } from './tag-facts.ts'

/** Starling's own request for a tag, in the outage that every prediction assumes. */
export const checkInOutage = { state: 'down', problem: 'the registry is assumed to be down' } as const

export interface PredictedPod extends Pick<PodFacts, 'namespace' | 'pullSecrets'> {
  /** The kubelet sends credentials for the registry, valid or not. */
  readonly hasCredentials: boolean
}

export type PullPrediction =
  { readonly digest: Digest } | { readonly code: LookupMiss; readonly reason: string; readonly fix: string }

export interface BuildPrediction {
  /** A pull of the name gets this build. With the reason `namespaces`, only the pods of its users do. */
  readonly isServed: boolean
  readonly reason: ImageReason | 'tag-not-shared' | 'tag-disputed' | 'older-build'
}

export interface PredictionsOptions {
  readonly catalog: CatalogService
  readonly images: Pick<OpenImages, 'decide' | 'accessOf' | 'accessOfName'>
  readonly builds: ClusterBuilds
  readonly machineTags: Pick<MachineTags, 'known'>
  readonly namespaces: Pick<OutageFacts, 'inOutage' | 'assuming'>
  /** Its check returns `checkInOutage`. */
  readonly resolver: Pick<TagFacts, 'begin' | 'predict'>
  readonly settings: () => AccessSettings
  readonly isMirrored: (registry: string) => boolean
  readonly isHeld: (name: PulledName) => boolean
  readonly tagRules: (registry: string) => TagRules
  /** Explains a name that an outage leaves unresolved, for a pod with these secrets. */
  readonly diagnose: (
    facts: { registry: string; isHeld: boolean; isPrivate: boolean; obstacle: Miss['obstacle'] },
    secrets: readonly string[],
  ) => { readonly reason: string; readonly fix: string }
  readonly filter: OfferFilter
  readonly clock: Clock
}

const predictedPodName = 'a new pod'
const ignore = () => {}
const silent: Logger = { debug: ignore, info: ignore, warn: ignore, error: ignore, child: () => silent }
const uncounted: Metrics = { count: ignore, set: ignore, observe: ignore }

export function createPredictions(options: PredictionsOptions) {
  const { catalog, images, builds, machineTags, namespaces, resolver, settings, tagRules, filter } = options

  /** The entry through which containerd returns after it has failed at the registry. */
  function entryOf(registry: string): MirrorEntry | undefined {
    const { hasSecondEntry, hasNoUpstream } = settings()
    return hasSecondEntry?.(registry) && !hasNoUpstream?.(registry) ? 'second' : undefined
  }

  /** The build that a pod's pull on this node would resolve to. It does not examine the build's blobs. Never rejects. */
  async function predictPull(
    name: PulledName,
    pod: PredictedPod,
    scene: PodScene = {},
  ): Promise<PullPrediction> {
    const { registry, repository, reference } = name
    if (!options.isMirrored(registry))
      return { code: 'not-mirrored', reason: `${registry} is not mirrored`, fix: advice.mirror(registry) }
    const target = isDigest(reference)
      ? ({ kind: 'digest', repository, digest: reference } as const)
      : ({ kind: 'tag', repository, tag: reference } as const)
    const entry = entryOf(registry)
    const query: LookupQuery = { registry, target, from: 'containerd', head: true, ...(entry && { entry }) }
    const image = `${registry}/${repository}${target.kind === 'tag' ? ':' : '@'}${reference}`
    const waiting = {
      ...pod,
      name: predictedPodName,
      uid: '',
      isFinished: false,
      images: [{ name: image, isAwaited: true }],
      pullErrors: [],
    }
    const { begin } = createReferences({
      ...options,
      // The name is the pod's own, before any rewrite.
      tagRules(one) {
        const { originals: _, ...rules } = tagRules(one)
        return rules
      },
      access: {
        refusal: async (_, __, only) =>
          (await images.decide({ ...name, builds: only })).isOpen ? undefined : 'the image is private',
      },
      tags: {
        builds,
        resolver: {
          begin: (tag, request) => resolver.begin(tag, { ...request, isPassive: true }),
          record: ignore,
        },
        namespaces: namespaces.assuming(waiting, scene, silent),
      },
      tagSource: { whyRegistry: async () => undefined },
      bypassedTags: new Set(),
      log: silent,
      metrics: uncounted,
    })
    const steps = begin(registry, query, async () => pod.hasCredentials)
    const result = (await steps.leftToUpstream()) ?? (await steps.resolve())
    return 'miss' in result ? failureOf(name, pod, result) : { digest: result.digest }
  }

  /** Uses the words in which `status` would report the failed pull. */
  function failureOf(
    name: PulledName,
    { namespace, pullSecrets }: PredictedPod,
    found: Miss,
  ): PullPrediction {
    const { miss: code, obstacle, detail } = found
    const [isHeld, isPrivate] = [options.isHeld(name), code === 'private']
    const secrets = pullSecrets.map((secret) => `${namespace}/${secret}`)
    const { reason, fix } = options.diagnose(
      { registry: name.registry, isHeld, isPrivate, obstacle },
      secrets,
    )
    const cause = isHeld && !isPrivate ? detail : reason
    const subject = obstacle?.subject?.endsWith(`/${predictedPodName}`) ? undefined : obstacle?.subject
    // A name that no node holds counts as private, because nothing shows that it is public.
    const shown = isPrivate && !isHeld ? 'no-holder' : code
    return { code: shown, reason: subject ? `${cause} (${subject})` : cause, fix }
  }

  /** The same decision for a listed build, and a pod like those that have run it. It uses only the cached manifests, and never waits. */
  function predictBuild(image: HeldImage): BuildPrediction {
    const { registry, digest } = image
    const [entry, own] = [entryOf(registry), images.accessOf(image)]
    const name = isDigest(image.reference) ? undefined : tagOf(image)
    // A build without a rival needs no choice, which would read the manifests of every listed image.
    const chosen = name && builds.held(name).length > 1 ? builds.known(name) : undefined
    const asUser = own.isOpen ? undefined : namespaces.inOutage(image, entry, chosen ? chosen.digest : digest)
    if (asUser?.state === 'older-build') return { isServed: false, reason: asUser.state }
    const isChoiceLacking = chosen !== undefined && asUser?.state === 'no-pod' && asUser.lacks === 'build'
    if (asUser !== undefined && asUser.state !== 'served')
      return { isServed: false, reason: isChoiceLacking ? 'tag-disputed' : own.reason }
    const forAnyPod = settings().outageAudience === 'all' ? 'public-during-outage' : 'namespaces'
    const served = { isServed: true, reason: own.isOpen ? own.reason : forAnyPod } as const
    if (name === undefined) return served
    const { resolve } = tagRules(registry)
    if (resolve === false || !isSharedTag(filter, catalog, name, resolve))
      return { isServed: false, reason: 'tag-not-shared' }
    const only = resolve === 'current' && chosen?.digest !== undefined ? [chosen.digest] : undefined
    const isOpen = chosen === undefined ? own.isOpen : images.accessOfName({ ...image, builds: only }).isOpen
    const isResolved =
      !isOpen ||
      resolve !== 'current' ||
      resolver.predict(name, entry, chosen?.digest ?? digest, checkInOutage)
    const pulled = asUser?.digest ?? (chosen ? chosen.digest : digest)
    // The builds may differ only in their platform or their compression.
    const isSame = pulled === digest || machineTags.known(name).state !== 'disputed'
    return isOpen === own.isOpen && isResolved && isSame
      ? served
      : { isServed: false, reason: 'tag-disputed' }
  }

  return { predictPull, predictBuild }
}

export type Predictions = ReturnType<typeof createPredictions>
