import type { Digest } from '../../core/digest.ts'
import { isReachable, type Member } from '../../core/peer.ts'
import type { PeerId } from '../../core/peer-id.ts'

/** An image that matches a `keep` rule. */
export interface KeptImage {
  /** `registry/repository:tag` or `registry/repository@sha256:…` */
  readonly name: string
  readonly digest: Digest
  /** The required number of holders. */
  readonly copies: number
  /** Live nodes that hold the complete image. */
  readonly holders: ReadonlySet<PeerId>
}

/** An order of `starling spread --copies`. */
export interface CopyOrder {
  readonly image: KeptImage
  readonly copies: number
  /** Nodes on which the image would exceed the budget. */
  readonly except: readonly PeerId[]
}

export interface CopyPlan {
  /** The next order, if any. Orders run one at a time. */
  readonly order: CopyOrder | undefined
  /** The reasons why images cannot be replicated, keyed by image name. */
  readonly blocked: ReadonlyMap<string, string>
}

/** Returns the server responsible for replication: the live one with the smallest peer ID. */
export function reconcilerOf(members: readonly Member[]): Member | undefined {
  return members
    .filter(({ record, state }) => record.role === 'server' && isReachable(state))
    .reduce<Member | undefined>(
      (first, next) => (first === undefined || next.record.peerId < first.record.peerId ? next : first),
      undefined,
    )
}

/**
 * Plans the next order for under-replicated images. Every kept image on a node counts toward its budget in full, regardless of
 * how it arrived or which layers it shares, so the plan needs no stored state.
 * @param due names of the images to replicate now
 * @param sizes disk usage in bytes; an image without an entry cannot be ordered
 */
export function planCopies(
  images: readonly KeptImage[],
  due: ReadonlySet<string>,
  nodes: readonly PeerId[],
  { sizes, budgetBytes }: { readonly sizes: ReadonlyMap<Digest, number>; readonly budgetBytes: number },
): CopyPlan {
  const used = new Map<PeerId, number>()
  // Two tags may name the same image.
  for (const { digest, holders } of new Map(images.map((image) => [image.digest, image])).values()) {
    for (const peerId of holders) used.set(peerId, (used.get(peerId) ?? 0) + (sizes.get(digest) ?? 0))
  }
  const blocked = new Map<string, string>()
  for (const image of images) {
    if (!due.has(image.name)) continue
    const { name, digest, holders } = image
    const sizeBytes = sizes.get(digest)
    if (sizeBytes === undefined) {
      blocked.set(name, 'no node serves its manifest')
      continue
    }
    const others = nodes.filter((peerId) => !holders.has(peerId))
    const except = others.filter((peerId) => (used.get(peerId) ?? 0) + sizeBytes > budgetBytes)
    const copies = Math.min(image.copies, holders.size + others.length - except.length)
    if (copies > holders.size) return { order: { image, copies, except }, blocked }
    blocked.set(
      name,
      others.length === 0 ? 'there are no other nodes' : 'the other nodes would exceed keepBudget',
    )
  }
  return { order: undefined, blocked }
}
