import type { ExplainView } from '../../../../../lib/base/core/activity-view.ts'
import type { ImageView } from '../../../../../lib/base/core/ops-view.ts'
import type { PodFacts } from '../../../../../lib/base/core/pods.ts'
import type { PredictedPod } from '../../../../../lib/mirror/admission/predictions.ts'
import type { PlatformImage } from '../../../../support/oci-image.ts'
import type { Until } from '../settling.ts'
import type { Endpoints, Import, Installation, Load, Pull } from './steps.ts'
import type { Upstreams } from './upstreams.ts'

/** Three nodes with Starling, and a control node with the same endpoints. Names are complete references. */
export interface ContractWorld {
  readonly registry: string
  readonly upstreams: Upstreams
  readonly installation: Installation
  setEndpoints(endpoints: Endpoints): Promise<void>
  /**
   * One pull through CRI, with one set of credentials. The control node is empty for every pull.
   * @returns the digest of the image's configuration, or undefined after a failure
   */
  pull(
    node: number | 'control',
    name: string,
    hasCredentials: boolean,
    more?: Pick<Pull, 'isRevoked'> & { readonly onError?: (message: string) => void },
  ): Promise<string | undefined>
  /** How the real nodes' `hosts.toml` is written. */
  readonly layout?: { readonly hasSecondEntry: boolean }
  /** Only the simulation has pods. */
  readonly kubelet?: {
    /** Replaces the node's pods in the API server. */
    setPod(node: number, pod: PodFacts | undefined): void
    /** The digest that a rehearsal on the node finds for a pod, or undefined if the pull would fail. */
    rehearse(node: number, name: string, pod: PredictedPod): Promise<string | undefined>
    /** Deletes a namespace, and creates another of the same name. */
    recreate(namespace: string): Promise<void>
    /** The digest of the configuration of the image that the node has under a name. */
    present(node: number, name: string): string | undefined
  }
  /** Creates a container, so that the cluster keeps its image. */
  run(node: number, name: string): Promise<void>
  /** Whether a kept copy of the image has this name. The list of images does not show that while a node has the name too. */
  keepsName?(name: string, image: PlatformImage): Promise<boolean>
  fillDisk?(node: number): Promise<void>
  evict(node: number, image: PlatformImage): Promise<void>
  import(node: number, name: string, image: PlatformImage, outcome: Import['outcome']): Promise<void>
  remove(name: string): Promise<void>
  load(node: number, name: string, image: PlatformImage, by: Load['by']): Promise<void>
  unload(node: number, name: string): Promise<void>
  restart(node: number, whileStopped?: () => Promise<void>): Promise<void>
  images(node: number): Promise<readonly ImageView[]>
  explain(node: number, name: string): Promise<ExplainView>
  declare(isDown: boolean): Promise<void>
  pass(durationMs: number): Promise<void>
  readonly until: Until
}
