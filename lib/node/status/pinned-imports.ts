import type { CatalogService, MembershipService } from '../../core/cluster.ts'
import type { StoreChange, StoreImage } from '../../core/content-store.ts'
import type { Digest } from '../../core/digest.ts'
import {
  type ImportRecord,
  maxRecordedNodes,
  nodeKey,
  parseImportRecord,
  repairCommand,
} from '../../core/import-record.ts'
import type { PeerId } from '../../core/peer-id.ts'
import { parsePlatform } from '../../core/platform.ts'
import { type Problem, problem } from '../../core/problems.ts'
import { parseStoredName, type Reference } from '../../core/reference.ts'
import { someOf } from '../../core/some-of.ts'
import { imageKey } from '../../core/store-view.ts'
import type { MachineTags } from '../../routing/machine-tags.ts'

const maxShown = 20

interface PinnedCopy extends ImportRecord {
  readonly reference: Reference
  readonly digest: Digest
}

interface Sources {
  readonly catalog: Pick<CatalogService, 'completeHolders' | 'tagHolders'>
  readonly membership: Pick<MembershipService, 'get' | 'self' | 'members'>
  readonly machineTags: Pick<MachineTags, 'known'>
}

/** Compares this node's copies from `kubectl starling import` with the catalog. */
export class PinnedImports {
  readonly #copies = new Map<string, PinnedCopy>()

  storeChanged(change: StoreChange): void {
    if (change.type === 'image-put') this.#put(change.image)
    if (change.type === 'image-deleted') this.#copies.delete(imageKey(change.namespace, change.name))
    if (change.type !== 'snapshot') return
    this.#copies.clear()
    for (const image of change.images) this.#put(image)
  }

  problems(sources: Sources): Problem[] {
    const found = this.#copies.values().map((copy) => otherBuild(copy, sources) ?? lastCopy(copy, sources))
    return [...found.filter((one) => one !== undefined).take(maxShown)]
  }

  #put({ namespace, name, target, importRecord }: StoreImage): void {
    const record = parseImportRecord(importRecord)
    const reference = record && parseStoredName(record.name)
    if (record === undefined || reference === undefined) this.#copies.delete(imageKey(namespace, name))
    else this.#copies.set(imageKey(namespace, name), { ...record, reference, digest: target })
  }
}

/** Copies that pods have pulled do not count, because the kubelet may delete them. */
function lastCopy({ name, copies, holders, reference, digest }: PinnedCopy, sources: Sources) {
  const { catalog, membership } = sources
  if (copies === '1' || (holders.length === 1 && membership.members().length === 1)) return undefined
  const complete = catalog.completeHolders(reference.registry, digest)
  if (complete === undefined) return undefined
  const self = membership.self().record.name
  const isPinnedOn = (node: string) => holders.length === maxRecordedNodes || holders.includes(nodeKey(node))
  if (namesOf(complete, sources).some((node) => node !== self && isPinnedOn(node))) return undefined
  return problem(
    'IMPORT_LAST_COPY',
    `${self} has the last pinned copy of ${name}; run: ${repairCommand(name, self)}`,
  )
}

function otherBuild({ name, missed, platforms, reference }: PinnedCopy, sources: Sources) {
  const { registry, repository, tag } = reference
  if (tag === undefined) return undefined
  const { peerId, name: self } = sources.membership.self().record
  const sides = sources.catalog.tagHolders(registry, repository, tag)
  const others = namesOf(
    sides.flatMap(({ holders }) => (holders.includes(peerId) ? [] : holders)),
    sources,
  ).sort()
  if (others.length === 0) return undefined
  // Each platform may have its own build. A `latest` that is not shared is unknown here.
  const isAgreed = (platforms.length === 0 ? ['all'] : platforms).map(parsePlatform).every((platform) => {
    const options = platform === 'all' ? {} : { platform }
    return sources.machineTags.known({ registry, repository, tag }, options).state === 'agreed'
  })
  if (isAgreed) return undefined
  // A node that this import reached got its build later, so this node may be the outdated one.
  const message = others.every((node) => missed.includes(nodeKey(node)))
    ? `${someOf(others, 3)} missed an import of ${name} and kept the old build; run: ${repairCommand(name, self)}`
    : `the build of ${name} on ${self} differs from that on ${someOf(others, 3)}; import it again, or run with the node that has the newest build: ${repairCommand(name, 'NODE')}`
  return problem('IMPORT_OUTDATED', message)
}

function namesOf(peers: readonly PeerId[], { membership }: Sources): string[] {
  return peers.flatMap((peerId) => membership.get(peerId)?.record.name ?? [])
}
