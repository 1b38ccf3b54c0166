import { access, constants } from 'node:fs/promises'
import { join } from 'node:path'
import type { NodeConfig } from '../../base/core/config.ts'
import { systemErrorCode } from '../../base/core/errors.ts'

/**
 * Returns the content directory and, if it is unreadable, the reason.
 * @throws StarlingError STORE_UNAVAILABLE if containerd does not respond
 */
export async function contentFacts(
  store: NodeConfig['store'],
): Promise<readonly [place: string | undefined, problem: string | undefined]> {
  if (store.type === 'oci-layout') {
    try {
      await access(join(store.path, 'blobs'), constants.R_OK | constants.X_OK)
      return [store.path, undefined]
    } catch (error) {
      return [store.path, `${store.path} is not a readable OCI image layout (${systemErrorCode(error)})`]
    }
  }
  const { ContainerdClient } = await import('../../adapters/stores/containerd/client.ts')
  const { defaultContentPath, folderProblem, isNotCreatedYet } = await import(
    '../../adapters/stores/content-folder.ts'
  )
  const { probeSocket } = await import('../../adapters/stores/containerd/probe.ts')
  await probeSocket(store.socket)
  using client = new ContainerdClient(store.socket)
  const exported = await client.contentPath()
  const place = store.contentPath ?? exported ?? defaultContentPath
  const isPending = place === exported && (await isNotCreatedYet(place))
  return [place, isPending ? undefined : await folderProblem(place)]
}
