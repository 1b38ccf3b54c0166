// A prefetcher on a real containerd, with stand-ins for the cluster and the clock.

import assert from 'node:assert/strict'
import { buffer } from 'node:stream/consumers'
import type { Digest } from '../../lib/base/core/digest.ts'
import type { PrefetchView } from '../../lib/base/core/ops-view.ts'
import { createLogger } from '../../lib/base/system/logger.ts'
import { type DownloadSources, LayerDownloads } from '../../lib/images/prefetch/downloads.ts'
import { stalledMs, type WantedBuild } from '../../lib/images/prefetch/plan/planner.ts'
import { Prefetcher, type PrefetcherOptions } from '../../lib/images/prefetch/prefetcher.ts'
import { MarkGossip } from '../images/prefetch/gossip.ts'
import type { TestContainerd } from '../support/containerd.ts'
import { eventually } from '../support/eventually.ts'
import type { PlatformImage } from '../support/oci-image.ts'
import { waiting } from './keep-lab.ts'
import { demandingImage } from './prefetch-lab.ts'

export const image = await demandingImage('store', 300_000)
export const bytesOf = ({ blobs }: PlatformImage, digest: Digest) =>
  blobs.get(digest)?.bytes() ?? assert.fail()
export const documents = [
  await buffer(bytesOf(image, image.root.digest)),
  await buffer(bytesOf(image, image.config.digest)),
] as const

export type Options = Omit<PrefetcherOptions, 'downloads'> & DownloadSources

export function prefetcherOn(
  { socket, contentPath }: TestContainerd,
  snapshotter: string,
  more: Partial<Options> = {},
) {
  const [time, outcomes] = [{ aheadMs: 0 }, [] as unknown[]]
  const options: Options = {
    socket,
    cluster: () => new MarkGossip([0]).view(0),
    claim() {},
    contentPath: () => contentPath,
    readImage: async () => documents,
    openPeers: async () => ({ read: (_, digest) => bytesOf(image, digest), [Symbol.dispose]() {} }),
    spareBytes: async () => 2 ** 30,
    mayCrossZones: () => false,
    isInImage: () => false,
    isPulling: () => false,
    hasLeft: () => false,
    onUsed() {},
    clock: { monotonicMs: () => performance.now() + time.aheadMs, wallMs: () => Date.now() + time.aheadMs },
    metrics: { count: (_, labels) => outcomes.push(labels?.outcome), observe() {}, set() {} },
    log: createLogger({ level: 'error' }),
    ...more,
  }
  const downloads = new LayerDownloads(options)
  const prefetcher = new Prefetcher({ ...options, downloads })
  const build = { registry: 'registry.test', repository: 'team/app', digest: image.root.digest }
  const wanted: WantedBuild = {
    ...build,
    workload: 'DaemonSet default/app',
    snapshotter,
    untilMs: Date.now() + stalledMs,
    mayStart: true,
  }
  /** Repeats a plan until the prefetch has a state, and a reason if it is waiting. */
  const reaches = (state: PrefetchView['state'], plan = [wanted]) =>
    eventually(async () => {
      await prefetcher.apply(plan)
      return prefetcher.views().find((one) => one.state === state && (state !== 'waiting' || one.reason))
    }, waiting)
  return {
    prefetcher,
    downloads,
    wanted,
    reaches,
    time,
    outcomes,
    [Symbol.asyncDispose]: () => prefetcher.stop(false),
  }
}
