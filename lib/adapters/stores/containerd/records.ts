// Changes to containerd's leases and image records. Each can be repeated, and throws StarlingError STORE_UNAVAILABLE.

import type { Labels } from '../../../base/core/image-writer.ts'
import { type ContainerdClient, ignoring, isAlreadyStored, isNotFound } from './client.ts'
import type { ImageMessage } from './protocol.ts'

export async function createLease(client: ContainerdClient, namespace: string, id: string, labels: Labels) {
  await client.change('leaseCreate', { id, labels }, namespace).catch(ignoring(isAlreadyStored))
}

export async function deleteLease(client: ContainerdClient, namespace: string, id: string): Promise<void> {
  await client.change('leaseDelete', { id, sync: false }, namespace).catch(ignoring(isNotFound))
}

/** Creates a lease, and deletes it on disposal. */
export async function holdLease(client: ContainerdClient, namespace: string, id: string, labels: Labels) {
  await createLease(client, namespace, id, labels)
  return { [Symbol.asyncDispose]: () => deleteLease(client, namespace, id) }
}

/** Returns false if the name exists. */
export function createName(client: ContainerdClient, namespace: string, image: ImageMessage, lease?: string) {
  return client
    .change('imageCreate', { image }, namespace, lease)
    .catch(ignoring(isAlreadyStored))
    .then(Boolean)
}

export async function deleteName(client: ContainerdClient, namespace: string, name: string): Promise<void> {
  await client.change('imageDelete', { name }, namespace).catch(ignoring(isNotFound))
}

/** Changes only the given labels. An empty value removes a label. Returns false if the name is gone. */
export function labelName(client: ContainerdClient, namespace: string, image: ImageMessage, labels: Labels) {
  const request = { image: { ...image, labels }, updateMask: maskOf(labels) }
  return client.change('imageUpdate', request, namespace).catch(ignoring(isNotFound)).then(Boolean)
}

/** Limits an update to these labels and fields. */
export function maskOf(labels: Labels, ...fields: readonly string[]) {
  return { paths: [...fields, ...Object.keys(labels).map((key) => `labels.${key}`)] }
}
