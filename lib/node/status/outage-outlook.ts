import { hasOutageException } from '../../base/core/access-policy.ts'
import { advice } from '../../base/core/advice.ts'
import { forEachBounded } from '../../base/core/bounded.ts'
import { isInCluster } from '../../base/core/cluster.ts'
import { type Digest, isDigest } from '../../base/core/digest.ts'
import { createLru } from '../../base/core/lru.ts'
import type { ImageView, NodeView, Page } from '../../base/core/ops-view.ts'
import { visitInSlices } from '../../base/system/slices.ts'
import { upTo } from '../../base/system/within.ts'
import { imageAccess } from '../../mirror/access/rules/image-access.ts'
import type { HeldImage } from '../../mirror/access/verdict.ts'
import type { BuildPrediction } from '../../mirror/admission/predictions.ts'
import type { PeerNetwork } from '../../mirror/wiring/peer-network-parts.ts'
import { remedyOf } from './outage-remedy.ts'
import { nameOf, PullParts } from './pull-parts.ts'
import { sharingFix } from './sharing-fix.ts'
import type { StatusSources } from './status-sources.ts'

type Outlook = NonNullable<ImageView['withoutRegistry']>
type OutlookSources = Pick<StatusSources, 'settings' | 'mirror' | 'clock'>
type ImageViews = Pick<NodeView, 'images' | 'listImages'>

/** A listing waits this long for the holders' evidence and manifests. The next listing continues with the remaining images. */
const learnMs = 2_000
const concurrentQueries = 16
/** A node stores this many verdicts. Querying more images would evict those on its own images, and never complete the outlook. */
export const maxTracked = 8_192
export const isLongList = (total: number) => total > maxTracked
const imagesPerLook = 100
/** How long the holders' evidence is used before they are queried again, with and without a verdict. */
const validMs = { settled: 60_000, unverified: 2_000 }

/** Completes the sentence "It can (not) be pulled without its registry: …". */
export const outlookDetails: Readonly<Record<Outlook['reason'], string>> = {
  unrestricted: 'the private setting does not cover it',
  public: 'the registry has served it without credentials',
  'public-repository': 'it matches public.repositories',
  'public-import': 'it was imported, and public.imports is true',
  'public-during-outage': 'it is private, and public.duringOutage is set',
  namespaces: 'it is private, and available to the namespaces that have run it',
  'air-gapped': 'its registry counts as air-gapped',
  private: 'it is private, or deleted from the registry; see public.repositories and public.duringOutage',
  blocked: 'its registry blocks it',
  get 'import-not-shared'() {
    return `it was imported; to let any pod pull it, ${advice.set({ 'public.imports': true })}`
  },
  get unverified() {
    return `Starling has no response from the registry about it; see ${advice.command('status')}`
  },
  get 'hosts-unknown'() {
    return `Starling cannot read containerd's hosts for the registry; ${advice.configure()}`
  },
  get 'tag-not-shared'() {
    return `only the registry resolves this tag; pull by digest, or ${advice.set({ resolveTags: 'current' })}`
  },
  'tag-disputed': 'nodes hold different images under this tag; pull by digest, or see disputedTags',
  'older-build': 'a pod has run a newer build of the tag, which this node has',
  'manifest-unserved':
    'its pull fails here, because its registry resolves the name but does not serve the manifest, which counts as no outage',
  bypassed: 'containerd on this node does not use the mirror',
  'no-holder': 'no live node holds it',
  incomplete: "no node serves all of its layers for this node's platform",
}

/**
 * Adds to each listed image whether it could be pulled without its registry, unless that depends on manifests that no holder has
 * sent yet. It sends no request to a registry. In a list of over `maxTracked` images, it does not query the holders of a kept build that
 * no longer runs, so that build's outlook may need a search.
 */
export function withOutageOutlook(views: ImageViews, sources: OutlookSources): ImageViews {
  const { mirror, settings, clock } = sources
  const learnedMs = createLru<string, number>(maxTracked)
  const parts = new PullParts(clock)
  const tracked = createLru<string, HeldImage>(maxTracked)

  /** A name may return with another origin, to which the cached facts do not apply. */
  function forgetRemoved({ catalog }: PeerNetwork): void {
    for (const [key, image] of [...tracked]) {
      if (isHeld(image, catalog)) continue
      tracked.delete(key)
      learnedMs.delete(key)
      parts.forget(image)
    }
  }

  async function learn({ items, total }: Page<ImageView>, network: PeerNetwork): Promise<void> {
    const endMs = clock.monotonicMs() + learnMs
    const wanted = items.filter((item) => isExamined(item, total))
    const byNews = Object.groupBy(wanted.map(heldImageOf), (one) =>
      tracked.has(nameOf(one)) ? 'old' : 'new',
    )
    await forEachBounded([...(byNews.new ?? []), ...(byNews.old ?? [])], concurrentQueries, async (image) => {
      if (clock.monotonicMs() > endMs) return
      tracked.set(nameOf(image), image)
      await learnEvidence(image, network)
      if (network.tags.predictBuild(image).isServed) await parts.read(image, network)
    })
  }

  async function learnEvidence(
    image: HeldImage,
    { imageAccess: { images, settings: rules } }: PeerNetwork,
  ): Promise<void> {
    const access = rules()
    const mode = access.mode
    const known = images.accessOf(image)
    const key = nameOf(image)
    const isSettled = known.isOpen || (known.reason === 'private' && learnedMs.has(key))
    // A grant is final in this mode, and a new one arrives with the catalog.
    if (mode === 'credentials' && isSettled) return
    if (imageAccess(access, image).isOpen || (mode === 'list' && !hasOutageException(access))) return
    const forMs = known.reason === 'unverified' ? validMs.unverified : validMs.settled
    if (clock.monotonicMs() - (learnedMs.get(key) ?? Number.NEGATIVE_INFINITY) < forMs) return
    learnedMs.set(key, clock.monotonicMs())
    await images.refresh(image, [image])
  }

  function annotator(total: number, network: PeerNetwork): (item: ImageView) => ImageView {
    const unverified = network.imageAccess.unverified()
    return (item) => {
      const image = heldImageOf(item)
      if (!isExamined(item, total) && !item.local && !tracked.has(nameOf(image))) return item
      const access = network.tags.predictBuild(image)
      if (isLongList(total) && access.reason === 'unverified' && !learnedMs.has(nameOf(image))) return item
      let obstacle: Outlook['reason'] | undefined = access.isServed ? undefined : access.reason
      if (item.wholeCount === 0) obstacle ??= 'incomplete'
      const isComplete =
        obstacle === undefined &&
        (parts.isComplete(image, network) ?? (item.local && item.wholeCount ? true : undefined))
      if (isComplete === undefined) return item
      if (!isComplete) obstacle ??= 'incomplete'
      if (needsDeclaration(image, access, network)) obstacle ??= 'manifest-unserved'
      const reason = obstacle ?? access.reason
      const { mode } = settings.current().config.access
      const lacksEvidence = mode !== 'list' && (reason === 'private' || reason === 'unverified')
      const withoutRegistry = {
        pullable: obstacle === undefined,
        reason,
        detail: outlookDetails[reason],
        ...(obstacle && {
          remedy: remedyOf(obstacle, settings.current().config, {
            registry: item.registry,
            reference: item.reference,
            hasSecondEntry: hasSecondEntry(image, sources),
            isUnserved: parts.isUnserved(image),
            problem: unverified.find(({ registry }) => registry === item.registry)?.problem,
          }),
        }),
        ...(lacksEvidence && {
          upstream: network.imageAccess.images.responseAbout(image),
          fix: sharingFix(image),
        }),
      }
      return { ...item, withoutRegistry }
    }
  }

  return {
    images() {
      const items = views.images()
      const network = mirror.network()
      if (network === undefined) return items
      forgetRemoved(network)
      void learn({ items, total: items.length }, network).catch(() => {})
      return items.map(annotator(items.length, network))
    },
    async listImages(query) {
      const page = await views.listImages(query)
      const network = mirror.network()
      if (network === undefined) return page
      if (!query.offset) forgetRemoved(network)
      // All pages of a long list share one wait, or each listing would connect to most of the cluster.
      if (!query.offset || !isLongList(page.total)) await upTo(learnMs, learn(page, network))
      const annotate = annotator(page.total, network)
      const items: ImageView[] = []
      await visitInSlices(page.items, clock, (item) => items.push(annotate(item)), imagesPerLook)
      return { total: page.total, items }
    },
  }
}

const isExamined = ({ kept, running }: ImageView, total: number) => !isLongList(total) || running || !kept

const hasSecondEntry = ({ registry }: HeldImage, { settings }: OutlookSources) =>
  settings.current().access?.hasSecondEntry?.(registry) === true

/** The cluster serves a private image only in an outage, and a registry that still resolves its name is not down. */
const needsDeclaration = (image: HeldImage, { reason }: BuildPrediction, { tags }: PeerNetwork) =>
  (reason === 'namespaces' || reason === 'public-during-outage') &&
  tags.failures.lacksManifest(image) &&
  !tags.declarations.has(image.registry)

function isHeld(
  { registry, repository, reference, digest }: HeldImage,
  catalog: PeerNetwork['catalog'],
): boolean {
  if (isDigest(reference) || reference === 'latest') return isInCluster(catalog, registry, digest)
  return catalog.findTag(registry, repository, reference).state !== 'unknown'
}

function heldImageOf({ registry, repository, tag, digest }: ImageView): HeldImage {
  return { registry, repository, reference: tag || digest, digest: digest as Digest }
}
