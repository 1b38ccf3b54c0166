// The node's part of `kubectl starling rehearse`. Its code loads with the first request.

import { advice } from '../../base/core/advice.ts'
import { StarlingError } from '../../base/core/errors.ts'
import type { AdminActions } from '../../base/core/ops-view.ts'
import type { ListPods, PodFacts, ReadNamespace } from '../../base/core/pods.ts'
import { type PullQuery, type RehearsalActions, rehearsalTimeoutMs } from '../../base/core/rehearsal.ts'
import { type PullPriority, pauseWhile } from '../../images/copies/pull-priority.ts'
import { defaultRegistryLimits } from '../../mirror/registry/limits.ts'
import { tagOf } from '../../mirror/tags/pull-records.ts'
import type { PeerNetwork } from '../../mirror/wiring/peer-network-parts.ts'
import { bypassOf, type ContainerdSources } from '../status/containerd-view.ts'
import type { BlobSources } from './blob-sources.ts'

export interface RehearsalSources extends ContainerdSources {
  readonly priority: Pick<PullPriority, 'hasOwnPull' | 'pausesCopies'>
  readonly listPods: ListPods | undefined
  readonly readNamespace: ReadNamespace | undefined
}

type Request<Name extends keyof RehearsalActions> = Parameters<RehearsalActions[Name]>[0]

const waitingPod = ({ namespace, pullSecrets, image }: PullQuery): PodFacts => ({
  namespace,
  name: 'another pod',
  uid: 'another',
  pullSecrets,
  isFinished: false,
  images: [{ name: image, isAwaited: true }],
  pullErrors: [],
})

/** Only the ops socket serves them, so their clients may already read every image of the node. */
export function rehearsalActions(sources: RehearsalSources): AdminActions<keyof RehearsalActions> {
  const { mirror, settings, credentials, clock, priority, listPods, readNamespace } = sources

  async function withBlobs<Result>(
    action: keyof RehearsalActions,
    mustPause: () => boolean,
    work: (network: PeerNetwork, blobs: BlobSources, yieldToPulls: () => Promise<void>) => Promise<Result>,
  ): Promise<Result> {
    const network = mirror.network()
    if (!network?.hasInventory())
      throw new StarlingError('OPS_UNAVAILABLE', 'the node is not sharing images now', {
        hint: `see ${advice.command('status')}`,
      })
    const { PeerClient } = await import('../../mirror/registry/peers/peer-client.ts')
    const { BlobSources } = await import('./blob-sources.ts')
    const signal = AbortSignal.timeout(rehearsalTimeoutMs[action])
    const yieldToPulls = () => pauseWhile(mustPause, signal)
    const peers = new PeerClient(credentials.current(), defaultRegistryLimits, clock)
    using _ = { [Symbol.dispose]: () => peers.close() }
    return await work(network, new BlobSources({ network, peers, yieldToPulls, signal }), yieldToPulls)
  }

  return {
    async 'rehearse-pulls'(body) {
      const { pulls, listsBlobs } = Object(body) as Request<'rehearse-pulls'>
      if (!Array.isArray(pulls)) throw new StarlingError('USAGE', 'the request has no list of pulls')
      const { rehearsePulls } = await import('./pulls.ts')
      const { unpackedLayers } = await import('./unpacked-layers.ts')
      // The probes of another node's rehearsal look like a pull that this node serves, so only its own pulls count.
      const mustPause = () => priority.hasOwnPull() && priority.pausesCopies()
      const verdicts = await withBlobs('rehearse-pulls', mustPause, async (network, blobs, yieldToPulls) => {
        const { servableBuild } = await import('../../mirror/wiring/servable-build.ts')
        const pods = (await listPods?.()) ?? []
        const namespaces = new Map<string, ReturnType<ReadNamespace>>()
        using unpacked = unpackedLayers(settings.current().config.store, network.manifests)
        return await rehearsePulls(pulls, listsBlobs, {
          bypass: bypassOf(sources),
          predictPull: (name, pod, beside) =>
            network.tags.predictPull(name, pod, {
              pods: beside ? [...pods, waitingPod(beside)] : pods,
              ...(readNamespace && {
                readNamespace: (one) => namespaces.getOrInsertComputed(one, () => readNamespace(one)),
              }),
            }),
          heldBuilds: (name) => network.tags.builds.held(tagOf(name)),
          servable: (build) => servableBuild(build, network),
          registries: network.catalog.registries(),
          findSource: (blob) => blobs.find(blob),
          unpacked: unpacked.of,
          yieldToPulls,
        })
      })
      return { verdicts }
    },
    'rehearse-read': (body) =>
      withBlobs(
        'rehearse-read',
        () => priority.pausesCopies(),
        (_, blobs) => blobs.verify(body as Request<'rehearse-read'>),
      ),
  }
}
