import { setTimeout as delay } from 'node:timers/promises'
import type { CatalogMark } from '../../base/core/cluster.ts'
import type { Digest } from '../../base/core/digest.ts'
import { type KeptImage, keptName } from '../../base/core/kept-image.ts'
import { unavailable } from '../copies/download.ts'
import { claimMark, type KeepCluster, repairClaim } from './plan/cluster.ts'

/** Lets a concurrent claim reach this node. */
const settleMs = 3000

export interface ClaimOptions {
  readonly cluster: () => Pick<KeepCluster, 'self' | 'marked'> | undefined
  readonly announce: (marks: readonly CatalogMark[]) => void
  readonly wait?: (ms: number, signal: AbortSignal) => Promise<unknown>
}

/**
 * Every node that runs an incomplete image wants its missing layers, and other images may lack the same ones. This elects one node
 * to download them from the registry. A node has one claim at a time, which lasts until it is disposed.
 * @throws StarlingError NOT_FOUND if another node or a repair has claimed one of the blobs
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
      throw unavailable(keptName(image), 'another node is downloading its missing layers')
  }
  yieldTo((rival, own) => rival !== own)
  using claim = new DisposableStack()
  claim.defer(() => announce([]))
  announce(marks)
  await wait(settleMs, signal)
  yieldTo((rival, own) => rival < own)
  return claim.move()
}
