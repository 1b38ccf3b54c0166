// Whether a new node gets the images that it needs before Starling runs there.

import { advice } from '../../base/core/advice.ts'
import type { BootObstacle } from '../../base/core/boot-route.ts'
import { isShareable } from '../../base/core/cluster.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import type { ImageView, NodeView } from '../../base/core/ops-view.ts'
import type { OutageReadiness } from '../../base/core/outage-readiness.ts'
import { someOf } from '../../base/core/some-of.ts'
import type { ClusterWatch } from '../cluster-watch.ts'

type ImageViews = Pick<NodeView, 'images' | 'listImages'>
type Outlook = NonNullable<ImageView['withoutRegistry']>
type BootSettings = Pick<NodeConfig, 'boot' | 'keepUsed'> & { readonly obstacle?: BootObstacle | undefined }
type BootReadiness = NonNullable<OutageReadiness['bootEntry']>

/** With two holders, the loss of one node does not prevent its replacement. */
const wantedHolders = 2

const archiveRemedy = () => `preload the archive of ${advice.plugin('export --output starling.tar')}`

/** The fix for an image that lacks layers. With `keepUsed`, nodes download the missing layers of a public image by themselves. */
const copiesRemedy = ({ keepUsed }: BootSettings) =>
  keepUsed === undefined
    ? advice.set({ 'keepUsed.enabled': true })
    : `nodes copy it while the registry is up; if this persists, ${archiveRemedy()}`

/** If an image has a tag, the list of images shows it only under that tag. So a name with a digest must also match that entry. */
const hasName = ({ reference, registry, repository, digest }: ImageView, name: string) =>
  name === reference || name === `${registry}/${repository}@${digest}`

/** Undefined if a boot entry serves the image in an outage. */
function remedyFor({ pullable, reason, remedy }: Outlook, settings: BootSettings): string | undefined {
  if (settings.boot === undefined) return archiveRemedy()
  // In an outage, a private image is served only to pods whose namespace has run it. The serving node cannot see a new node's pods, so
  // it cannot apply that rule to them.
  if (reason === 'namespaces' || reason === 'public-during-outage' || reason === 'private')
    return `add it to ${advice.key('public.repositories')}, or ${archiveRemedy()}`
  if (reason === 'incomplete') return copiesRemedy(settings)
  if (!pullable) return remedy ?? archiveRemedy()
  return settings.obstacle?.reason === 'untested' ? undefined : settings.obstacle?.fix
}

/** Corrects the outage outlook of the images that a node needs to start Starling. Only a boot entry can serve them. */
export function withStartupImages(
  views: ImageViews,
  startupNames: () => readonly string[],
  settings: () => BootSettings,
): ImageViews {
  function corrected(image: ImageView): ImageView {
    const { withoutRegistry } = image
    if (withoutRegistry === undefined || !startupNames().some((name) => hasName(image, name))) return image
    const remedy = remedyFor(withoutRegistry, settings())
    const detail = `a new node needs it before Starling runs there; ${remedy ?? 'its boot entry serves it'}`
    const obstacle = remedy === undefined ? {} : { pullable: false, remedy }
    return { ...image, withoutRegistry: { ...withoutRegistry, neededAtStartup: true, detail, ...obstacle } }
  }

  return {
    images: () => views.images().map(corrected),
    async listImages(query) {
      const { total, items } = await views.listImages(query)
      return { total, items: items.map(corrected) }
    },
  }
}

/**
 * Lists the images whose absence would stop a node with a boot entry in an outage.
 * @param images with the corrections of `withStartupImages`
 * @returns undefined without a boot entry, and while the names are unknown
 */
export function bootReadiness(
  images: readonly ImageView[],
  startupNames: readonly string[],
  settings: BootSettings,
): BootReadiness | undefined {
  if (settings.boot === undefined || startupNames.length === 0) return undefined
  // An image from `localhost`, such as the sandbox image of EKS, is part of the machine image.
  const pulled = startupNames.filter((name) => isShareable(name.replace(/\/.*/, '')))
  const notReady = pulled.flatMap((reference) => {
    const builds = images.filter((image) => hasName(image, reference))
    const served = builds.filter(({ withoutRegistry }) => withoutRegistry?.pullable)
    if (served.some(({ wholeCount }) => (wholeCount ?? 0) >= wantedHolders)) return []
    if (served.length > 0) return { reference, reason: 'one-holder', fix: copiesRemedy(settings) }
    if (builds.length === 0) return { reference, reason: 'not-shared', fix: archiveRemedy() }
    const { reason = 'unknown', remedy = 'it has not been examined yet' } = builds[0]?.withoutRegistry ?? {}
    if (remedy === settings.obstacle?.fix) return { reference, reason: 'boot-entry', fix: remedy }
    return { reference, reason: reason === 'namespaces' ? 'private' : reason, fix: remedy }
  })
  return { notReady }
}

/** Adds the reason why a new node cannot rely on the boot entry. Each node tests only some of the ways, so the peers' findings count too. */
export async function withBootObstacle(
  count: () => Promise<OutageReadiness>,
  watch: Pick<ClusterWatch, 'boot' | 'refreshBoot' | 'cluster'>,
): Promise<OutageReadiness> {
  await watch.refreshBoot()
  const outage = await count()
  if (outage.bootEntry === undefined) return outage
  const obstacle = watch.boot?.obstacle() ?? (await peerObstacle(watch))
  return obstacle === undefined ? outage : { ...outage, bootEntry: { ...outage.bootEntry, obstacle } }
}

async function peerObstacle({ cluster }: Pick<ClusterWatch, 'cluster'>): Promise<BootObstacle | undefined> {
  const { queried, responses } = await cluster.health()
  const names = queried.flatMap(({ record: { peerId, name } }) =>
    responses.get(peerId)?.health?.problems.some(({ code }) => code === 'BOOT_ENTRY_UNREACHABLE') ? name : [],
  )
  if (names.length === 0) return undefined
  const cause = `the boot entry is unreachable from ${someOf(names.sort(), 3)}`
  return { reason: 'unreachable', cause, fix: `run ${advice.plugin(`check --node ${names[0]}`)}` }
}
