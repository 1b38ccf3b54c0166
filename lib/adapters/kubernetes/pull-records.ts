// The kubelet's records of the credentials with which it has pulled each image (KEP-2535, on by default from Kubernetes 1.35).

import { hash } from 'node:crypto'
import { access, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { ignoreMissing } from '../../base/core/errors.ts'
import { fieldsOf } from '../../base/core/is-object.ts'
import { type KubeletRecord, recordedName } from '../../base/core/rehearsal.ts'
import { itemsOf } from './pre-pull/workloads.ts'

/**
 * Reads the record of an image for a pod of a namespace. It omits the hashes of credentials, and the names of other namespaces. Never
 * rejects.
 * @param dir the kubelet's directory `image_manager`, if the pod mounts it
 * @param imageId as CRI reports it
 */
export async function readPullRecord(
  dir: string | undefined,
  imageId: string,
  { image, namespace }: { readonly image: string; readonly namespace: string },
): Promise<KubeletRecord> {
  if (!dir) return { state: 'unmounted' }
  try {
    // A kubelet that checks credentials creates this directory when it starts, so without it the mount has the wrong path.
    await access(join(dir, 'pulled'))
    const file = join(dir, 'pulled', `sha256-${hash('sha256', imageId)}`)
    const content = await readFile(file, 'utf8').catch(ignoreMissing)
    if (content === undefined) return { state: 'none' }
    const credentials = fieldsOf(fieldsOf(JSON.parse(content).credentialMapping)[recordedName(image)])
    const own = (items: unknown) =>
      itemsOf(items).flatMap((item) =>
        item.namespace === namespace ? { name: String(item.name), uid: String(item.uid) } : [],
      )
    return {
      state: 'pulled',
      isForAnyPod: credentials.nodePodsAccessible === true,
      secrets: own(credentials.kubernetesSecrets),
      serviceAccounts: own(credentials.kubernetesServiceAccounts),
      hasSecrets: itemsOf(credentials.kubernetesSecrets).length > 0,
    }
  } catch {
    return { state: 'unreadable' }
  }
}
