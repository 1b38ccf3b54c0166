import { ContainerdClient } from './client.ts'
import { criNamespace } from './timed-pins.ts'

const criExited = 2

/** A container of a pod that has not exited. */
export interface PodContainer {
  readonly pod: { readonly namespace: string; readonly name: string }
  /** As in the pod's specification. */
  readonly image: string
  /** The digest of the configuration of the build that it runs. */
  readonly imageId: string
}

/**
 * Returns a function that lists the containers, and throws StarlingError STORE_UNAVAILABLE. Before containerd 2.0, CRI reports no name.
 * Containerd's own record then supplies the first name that the build had when the container was created.
 */
export function podContainers(socket: string): () => Promise<PodContainer[]> {
  let recordedNames = new Map<string, string>()
  return async () => {
    using client = new ContainerdClient(socket)
    const containers = (await client.criContainers({})).filter(({ state }) => state !== criExited)
    if (containers.some(({ id, image }) => !image?.userSpecifiedImage && !recordedNames.has(id)))
      recordedNames = new Map((await client.containers(criNamespace, [])).map(({ id, image }) => [id, image]))
    return containers.map(({ id, image, imageRef, labels }) => ({
      pod: {
        namespace: labels['io.kubernetes.pod.namespace'] ?? '',
        name: labels['io.kubernetes.pod.name'] ?? '',
      },
      image: image?.userSpecifiedImage || (recordedNames.get(id) ?? ''),
      imageId: imageRef,
    }))
  }
}
