import { resolveTagsOf } from '../../config/tag-policy.ts'
import { forEachBounded } from '../../core/bounded.ts'
import type { Digest } from '../../core/digest.ts'
import { createLru } from '../../core/lru.ts'
import type { ImageView, NodeView } from '../../core/ops-view.ts'
import { majorityDigest } from '../../routing/majority.ts'
import { within } from '../../system/within.ts'
import { allowsAnyPod } from '../../upstream/open-images.ts'
import { type HeldImage, keyOf } from '../../upstream/verdict.ts'
import type { PeerNetwork } from '../peer-network-parts.ts'
import type { StatusSources } from './status-sources.ts'

type Outlook = NonNullable<ImageView['withoutRegistry']>
type Sources = Pick<StatusSources, 'settings' | 'mirror' | 'clock'>
type ImageViews = Pick<NodeView, 'images' | 'listImages'>

/** A listing waits this long for the holders' evidence. The next listing continues with the remaining images. */
const learnMs = 2_000
const concurrentQueries = 16
const maxTracked = 8_192
/** How long the holders' evidence is used before they are queried again, with and without a verdict. */
const validMs = { settled: 60_000, unverified: 2_000 }

/** Completes the sentence "It can (not) be pulled without its registry: …". */
export const outlookDetails: Readonly<Record<Outlook['reason'], string>> = {
  unrestricted: 'the private setting does not cover it',
  public: 'the registry has served it without credentials',
  'public-repository': 'it matches public.repositories',
  'public-import': 'it was imported, and public.imports is set',
  'public-during-outage': 'it is private, and public.duringOutage is set',
  'air-gapped': 'its registry counts as air-gapped',
  private: 'it is private, or deleted from the registry; see public.repositories and public.duringOutage',
  'import-not-shared': 'it was imported; set public.imports to true to let any pod pull it',
  unverified: 'Starling has no response from the registry about it; see starling status',
  'hosts-unknown': "Starling cannot read containerd's hosts for the registry; run starling configure",
  'tag-not-shared': 'only the registry resolves this tag; pull by digest, or see shareLatest and resolveTags',
  'tag-disputed': 'nodes hold different images under this tag; pull by digest, or see disputedTags',
  incomplete: 'no node holds all of its layers',
}

/** Adds to each listed image whether it could be pulled without its registry. It sends no request to a registry. */
export function withOutageOutlook(views: ImageViews, sources: Sources): ImageViews {
  const { mirror, settings, clock } = sources
  const learnedMs = createLru<string, number>(maxTracked)

  async function learn(items: readonly ImageView[], { imageAccess: { images } }: PeerNetwork): Promise<void> {
    const endMs = clock.monotonicMs() + learnMs
    const guarded = items.filter((item) => isGuarded(item, sources)).map(heldImageOf)
    await forEachBounded(guarded, concurrentQueries, async (image) => {
      const key = `${keyOf(image)} ${image.digest}`
      const nowMs = clock.monotonicMs()
      const forMs = images.accessStatusOf(image) === 'unverified' ? validMs.unverified : validMs.settled
      if (nowMs > endMs || nowMs - (learnedMs.get(key) ?? Number.NEGATIVE_INFINITY) < forMs) return
      learnedMs.set(key, nowMs)
      await images.peers.learn(image, 'holders')
    })
  }

  function annotated(items: readonly ImageView[]): readonly ImageView[] {
    const network = mirror.network()
    if (network === undefined) return items
    return items.map((item) => {
      const accessStatus = isGuarded(item, sources)
        ? network.imageAccess.images.accessStatusOf(heldImageOf(item))
        : undefined
      const isOpen = accessStatus === undefined || allowsAnyPod(accessStatus)
      const obstacle = isOpen ? obstacleOf(item, network, sources) : accessStatus
      const reason = obstacle ?? accessStatus ?? 'unrestricted'
      return {
        ...item,
        withoutRegistry: { pullable: obstacle === undefined, reason, detail: outlookDetails[reason] },
      }
    })
  }

  return {
    images: () => annotated(views.images()),
    async listImages(query) {
      const { total, items } = await views.listImages(query)
      const network = mirror.network()
      const { config } = settings.current()
      if (network !== undefined && (config.private === 'auto' || config.public?.duringOutage))
        await within(learnMs, learn(items, network)).catch(() => {})
      return { total, items: annotated(items) }
    },
  }
}

function isGuarded({ registry, repository }: ImageView, { settings }: Sources): boolean {
  const rule = settings.current().privateRule?.(registry)
  return rule === 'ask' || rule?.(repository) === true
}

function heldImageOf({ registry, repository, tag, digest }: ImageView): HeldImage {
  return { registry, repository, reference: tag || digest, digest: digest as Digest }
}

/** The reason, other than authorization, why peers cannot serve an image. */
function obstacleOf(
  { registry, repository, tag, digest, wholeCount }: ImageView,
  { catalog, machineTags }: PeerNetwork,
  { settings }: Sources,
): Outlook['reason'] | undefined {
  const { config, tagRules } = settings.current()
  if (wholeCount === 0) return 'incomplete'
  if (tag === '') return undefined
  if ((tag === 'latest' && !config.shareLatest) || resolveTagsOf(config, registry) === false)
    return 'tag-not-shared'
  if (catalog.findTag(registry, repository, tag).state !== 'disputed') return undefined
  const found = machineTags.known({ registry, repository, tag })
  if (found.state !== 'disputed') return undefined
  const wins = tagRules?.(registry).disputed === 'majority' && majorityDigest(found.sides) === digest
  return wins ? undefined : 'tag-disputed'
}
