// Finds the containers that run another build than their tag's import. Moving a tag restarts no container.

import type { PodContainer } from '../../../adapters/stores/containerd/pod-containers.ts'
import { imageIdOf } from '../../../base/archive/image-parts.ts'
import type { Build } from '../../../base/archive/import-entries.ts'
import type { Digest } from '../../../base/core/digest.ts'
import type { Platform } from '../../../base/core/platform.ts'
import { maxProblemPods, type Problem, problem } from '../../../base/core/problems.ts'
import { formatReference, tryParseReference } from '../../../base/core/reference.ts'
import { someOf } from '../../../base/core/some-of.ts'
import type { ManifestSource } from './build-blobs.ts'

const maxProblems = 20

export interface OutdatedContainersOptions {
  readonly host: Platform
  readonly list: () => Promise<readonly PodContainer[]>
  /** The imported build of a name that this node's pods should run. */
  readonly buildOf: (name: string) => Build | undefined
  readonly readManifest: ManifestSource
}

/** It has no timer: its owner calls `check`. */
export class OutdatedContainers {
  readonly #options: OutdatedContainersOptions
  #containers: readonly PodContainer[] = []
  /** The image ID of each imported build whose tag a container names. Undefined until its manifests can be read. */
  #ids = new Map<Digest, Digest | undefined>()

  constructor(options: OutdatedContainersOptions) {
    this.#options = options
  }

  /** Never rejects. A node reports no container that it cannot list. */
  async check(): Promise<void> {
    const { host, list, readManifest } = this.#options
    const containers = await list().catch(() => [])
    const ids = new Map<Digest, Digest | undefined>()
    for (const build of new Set(containers.flatMap((one) => this.#importOf(one) ?? []))) {
      const read = (digest: Digest) => readManifest(build, digest).catch(() => undefined)
      ids.set(build.digest, this.#ids.get(build.digest) ?? (await imageIdOf(build.digest, host, read)))
    }
    this.#containers = containers
    this.#ids = ids
  }

  #importOf({ image }: PodContainer): Build | undefined {
    const reference = tryParseReference(image)
    if (reference === undefined) return undefined
    return this.#options.buildOf(formatReference({ ...reference, tag: reference.tag ?? 'latest' }))
  }

  problems(): Problem[] {
    const outdated = this.#containers.flatMap((container) => {
      const build = this.#importOf(container)
      const id = build && this.#ids.get(build.digest)
      return build && id && id !== container.imageId ? { name: build.name, pod: container.pod } : []
    })
    return [...Map.groupBy(outdated, ({ name }) => name)].slice(0, maxProblems).map(([name, same]) => {
      const pods = new Map(same.map(({ pod }) => [`${pod.namespace}/${pod.name}`, pod]))
      const cause = `another build of ${name} than the imported one runs in ${someOf([...pods.keys()].sort(), 3)}`
      return { ...problem('CONTAINER_OUTDATED', cause), pods: [...pods.values()].slice(0, maxProblemPods) }
    })
  }
}
