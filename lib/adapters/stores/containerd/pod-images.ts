import type { ContainerdClient } from './client.ts'

/** No container can have this name. */
export const sandboxName = 'POD'

/** Maps each container to the image in the pod's specification. Before containerd 2.0, CRI reports only the image's ID. */
export async function podImages(client: ContainerdClient, namespace: string, name: string) {
  const labels = { 'io.kubernetes.pod.namespace': namespace, 'io.kubernetes.pod.name': name }
  const containers = await client.criContainers(labels)
  const images = new Map<string, string>()
  const byAttempt = containers.toSorted((a, b) => (a.metadata?.attempt ?? 0) - (b.metadata?.attempt ?? 0))
  for (const { metadata, image } of byAttempt)
    if (metadata && image) images.set(metadata.name, image.userSpecifiedImage || image.image)
  // Containerd does not pin a pause image that was imported.
  const last = byAttempt.at(-1)
  const pauseImage = last && (await client.criSandboxImage(last.podSandboxId))
  if (pauseImage !== undefined) images.set(sandboxName, pauseImage)
  return images
}
