import { setTimeout as delay } from 'node:timers/promises'
import type { CatalogMark } from '../../base/core/cluster.ts'
import type { Digest } from '../../base/core/digest.ts'
import { StarlingError } from '../../base/core/errors.ts'
import { type KeptImage, keptName } from '../../base/core/kept-image.ts'
import { claimMark, type KeepCluster, repairClaim } from './plan/cluster.ts'

/** Lets a concurrent claim reach this node. */
const settleMs = 3000

/** Another node is downloading the missing layers of an image, so a later attempt gets them from that node. */
export class ClaimedError extends StarlingError {
  constructor(image: KeptImage) {
    super('NOT_FOUND', `another node is downloading the missing layers of ${keptName(image)}`)
  }
}

export interface ClaimOptions {
  readonly cluster: () => Pick<KeepCluster, 'self' | 'marked'> | undefined
  readonly announce: (marks: readonly CatalogMark[]) => void
  readonly wait?: (ms: number, signal: AbortSignal) => Promise<unknown>
}

/**
 * Every node that runs an incomplete image wants its missing layers, and other images may lack the same ones. This elects one node
 * to download them from the registry. A node has one claim at a time, which lasts until it is disposed.
 * @throws ClaimedError if another node or a repair has claimed one of the blobs
 */
export async function claimBlobs(
  image: KeptImage,
  digests: readonly Digest[],
  { cluster, announce, wait = (ms, signal) => delay(ms, undefined, { signal }) }: ClaimOptions,
  signal: AbortSignal,
): Promise<Disposable> {
  const marks = digests.map((digest) => claimMark(image.registry, digest))
  function yieldTo(precedes: (rival: string, own: string) => boolean): void {
    const view = cluster()
    const claims = marks.flatMap((mark) => view?.marked(mark) ?? [])
    if (
      view === undefined ||
      claims.some(({ node, value }) => value === repairClaim || precedes(node.peerId, view.self.peerId))
    )
      throw new ClaimedError(image)
  }
  yieldTo((rival, own) => rival !== own)
  using claim = new DisposableStack()
  claim.defer(() => announce([]))
  announce(marks)
  await wait(settleMs, signal)
  yieldTo((rival, own) => rival < own)
  return claim.move()
}
