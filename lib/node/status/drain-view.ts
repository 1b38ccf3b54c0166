import { advice } from '../../base/core/advice.ts'
import { type CatalogTag, nameOfImage } from '../../base/core/cluster.ts'
import { StarlingError } from '../../base/core/errors.ts'
import type { DrainView } from '../../base/core/ops-view.ts'
import { isReachable, type Member } from '../../base/core/peer.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import { someOf } from '../../base/core/some-of.ts'
import { reservedTags } from '../../cluster/catalog/replica/listed-names.ts'
import type { BuildState } from '../../images/import/desired/plan.ts'
import type { ServingNetwork } from '../../mirror/wiring/servable-build.ts'
import { type PartialLoss, partialLosses } from './drain-parts.ts'
import type { ViewSources } from './node-view.ts'

const maxListed = 1000

/**
 * Lists the content that only the given node holds.
 * @throws StarlingError NOT_FOUND, or USAGE if the name is ambiguous or nothing is shared
 */
export function drainView(
  node: string,
  sources: ViewSources | undefined,
  partial: readonly PartialLoss[] = [],
): DrainView {
  if (sources === undefined) {
    throw new StarlingError('USAGE', 'this node shares nothing, so it has no catalog', {
      hint: 'run the command on a node that mirrors a registry',
    })
  }
  const { catalog } = sources
  const member = findMember(node, sources)
  const { record, state } = member
  const onlyThere: DrainView['onlyThere'][number][] = []
  let onlyThereCount = 0
  for (const sole of catalog.soleDigests(record.peerId)) {
    onlyThereCount += 1
    if (onlyThere.length < maxListed) onlyThere.push(sole)
  }
  const sole = imagesOnlyOn(member, onlyThereCount > 0, sources)
  const images = [...new Set([...sole, ...partial.map(({ image }) => image)].map(nameOfImage))]
  // A node of another platform would count as a copy of the index, so the platform's manifest is copied instead.
  const copyAs = [
    ...sole.slice(0, maxListed).map((image) => copyName(image, sources)),
    ...partial.flatMap(({ image, manifests }) =>
      manifests.map((digest) => nameOfImage({ ...image, tag: '', digest })),
    ),
  ]
  const imageCount = `${images.length} ${images.length === 1 ? 'image' : 'images'}`
  const lost =
    onlyThereCount > 0
      ? `${onlyThereCount} ${onlyThereCount === 1 ? 'digest' : 'digests'} and ${imageCount}`
      : images.length > 0 && `the ${images.length === 1 ? 'name' : 'names'} of ${imageCount}`
  const digests = catalog.digestCountOf(record.peerId)
  return {
    name: record.name,
    peerId: record.peerId,
    state,
    digests,
    onlyThereCount,
    onlyThere,
    imagesCount: images.length,
    images: images.slice(0, maxListed),
    copyAs: [...new Set(copyAs)].slice(0, maxListed),
    code: lost ? 'something-lost' : 'nothing-lost',
    verdict: verdictOf(isReachable(state), digests, lost || undefined),
  }
}

/** Adds the imports that no other node has pinned, because the kubelet may delete any other copy. */
export function withImports(view: DrainView, states: readonly BuildState[]): DrainView {
  const names = states.flatMap(({ build, pinned }) =>
    pinned.length === 1 && pinned[0] === view.name ? build.name : [],
  )
  if (names.length === 0) return view
  const risk = `it has the last pinned copy of ${someOf(names, 3)}; see ${advice.command('imports')}`
  const verdict = view.code === 'something-lost' ? `${view.verdict}, and ${risk}` : risk
  return { ...view, code: 'something-lost', verdict }
}

function verdictOf(isLive: boolean, digests: number, lost: string | undefined): string {
  if (lost !== undefined)
    return `${lost} would be lost from the cluster${isLive ? '' : ' unless the node returns'}`
  // The catalog drops the inventory of a node that stays down.
  return isLive || digests > 0
    ? 'all of its content is also on another live node'
    : 'its content is unknown, because the node is down; no image that is available now depends on it'
}

/** Like `drainView`, but also finds the images of which other nodes hold only some parts. */
export async function thoroughDrainView(
  node: string,
  sources: (ViewSources & ServingNetwork) | undefined,
): Promise<DrainView> {
  const view = drainView(node, sources)
  if (sources === undefined || view.onlyThereCount === 0) return view
  const member = findMember(node, sources)
  return drainView(node, sources, await partialLosses(member, sources))
}

function findMember(node: string, { membership }: ViewSources): Member {
  const members = membership.members()
  const found = members.filter(({ record }) => record.peerId === node || record.name === node)
  const [first] = found
  if (first === undefined) {
    throw new StarlingError('NOT_FOUND', `no cluster member is named ${node}`, {
      hint: `list them with ${advice.command('peers')}`,
    })
  }
  if (found.length > 1) {
    const ids = found.map(({ record }) => record.peerId).join(', ')
    throw new StarlingError('USAGE', `${found.length} members are named ${node}`, {
      hint: `specify one by its peer id: ${ids}`,
    })
  }
  return first
}

/**
 * Lists the images whose only manifest or only name is on this member. A node that has a build only by digest does not resolve its
 * tag, and one that has it only in another repository may not serve it. A tag that other builds have too still resolves.
 */
function imagesOnlyOn(
  { record, state }: Member,
  hasSoleDigests: boolean,
  sources: ViewSources,
): CatalogTag[] {
  const { catalog } = sources
  const isMember = (holder: PeerId) => holder === record.peerId
  return catalog.allTags(record.peerId).filter((image) => {
    const { registry, repository, tag, digest } = image
    if (hasSoleDigests && image.holders.every(isMember)) return true
    const named = catalog
      .tagHolders(registry, repository, tag || reservedTags.digest)
      .flatMap((side) => (side.digest === digest ? side.holders : []))
    const isOnlyName = named.length === 0 ? !isReachable(state) : named.every(isMember)
    return isOnlyName && (tag === '' || !isDisputed(image, sources))
  })
}

function isDisputed(image: CatalogTag, { catalog, machineTags }: ViewSources): boolean {
  const { registry, repository, tag, listedOnly } = image
  const { state } = listedOnly
    ? catalog.findLatest(registry, repository)
    : (machineTags?.known(image) ?? catalog.findTag(registry, repository, tag))
  return state === 'disputed'
}

/** A copy keeps its tag unless nodes disagree on it, because the copy would overwrite the tag on the target node. */
function copyName(image: CatalogTag, sources: ViewSources): string {
  const { registry, repository, tag, digest } = image
  const name = tag === '' || isDisputed(image, sources) ? `${registry}/${repository}` : nameOfImage(image)
  return `${name}@${digest}`
}
