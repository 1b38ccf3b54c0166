import { advice } from '../../base/core/advice.ts'
import { type CatalogTag, nameOfImage } from '../../base/core/cluster.ts'
import { StarlingError } from '../../base/core/errors.ts'
import type { DrainView } from '../../base/core/ops-view.ts'
import { isReachable, type Member } from '../../base/core/peer.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import { someOf } from '../../base/core/some-of.ts'
import type { BuildState } from '../../images/import/desired/reconcile.ts'
import type { ManifestReader } from '../../mirror/wiring/manifest-reader.ts'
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
  const { record, state } = findMember(node, sources)
  const onlyThere: DrainView['onlyThere'][number][] = []
  let onlyThereCount = 0
  for (const sole of catalog.soleDigests(record.peerId)) {
    onlyThereCount += 1
    if (onlyThere.length < maxListed) onlyThere.push(sole)
  }
  const sole = onlyThereCount === 0 ? [] : imagesOnlyOn(record.peerId, sources)
  const images = [...new Set([...sole, ...partial.map(({ image }) => image)].map(nameOfImage))]
  const idOf = (image: CatalogTag) => `${nameOfImage(image)} ${image.digest}`
  const inParts = new Set(partial.map(({ image }) => idOf(image)))
  // A node of another platform would count as a copy of the index, so the platform's manifest is copied instead.
  const copyAs = [
    ...sole
      .slice(0, maxListed)
      .flatMap((image) => (inParts.has(idOf(image)) ? [] : [copyName(image, sources)])),
    ...partial.flatMap(({ image, manifests }) =>
      manifests.map((digest) => nameOfImage({ ...image, tag: '', digest })),
    ),
  ]
  const lost = `${onlyThereCount} ${onlyThereCount === 1 ? 'digest' : 'digests'} and ${images.length} ${images.length === 1 ? 'image' : 'images'}`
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
    code: onlyThereCount === 0 ? 'nothing-lost' : 'something-lost',
    verdict: verdictOf(isReachable(state), digests, onlyThereCount === 0 ? undefined : lost),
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
  sources: (ViewSources & { readonly manifests: Pick<ManifestReader, 'read'> }) | undefined,
): Promise<DrainView> {
  const view = drainView(node, sources)
  if (sources === undefined || view.onlyThereCount === 0) return view
  const member = findMember(node, sources)
  return drainView(node, sources, await partialLosses(member, sources.catalog, sources.manifests))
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
 * Lists the images whose only complete copy or only manifest is on this peer. An image may have no complete copy,
 * because containerd skips layers that it has already unpacked.
 */
function imagesOnlyOn(peerId: PeerId, { catalog }: ViewSources): CatalogTag[] {
  const isAlone = (peers: readonly string[] = []) => peers.length === 1 && peers[0] === peerId
  return catalog
    .allTags(peerId)
    .filter(
      ({ registry, digest, holders }) =>
        holders.every((holder) => holder === peerId) || isAlone(catalog.completeHolders(registry, digest)),
    )
}

/** A copy keeps its tag unless nodes disagree on it, because the copy would overwrite the tag on the target node. */
function copyName(image: CatalogTag, { catalog, machineTags }: ViewSources): string {
  const { registry, repository, tag, digest, listedOnly } = image
  const byDigest = `${registry}/${repository}@${digest}`
  if (tag === '') return byDigest
  const { state } = listedOnly
    ? catalog.findLatest(registry, repository)
    : (machineTags?.known(image) ?? catalog.findTag(registry, repository, tag))
  return state === 'disputed' ? byDigest : `${nameOfImage(image)}@${digest}`
}
