// Makes containerd pull the installer's test image. The pull uses a probe's name, whose hosts.toml has only the mirror's entry of a
// shared registry. It therefore contacts no registry, even if containerd ignores that file.

import { sharesCriImages } from '../../../adapters/containerd-config/containerd-check.ts'
import { addressOf } from '../../../adapters/hosts-toml/host-entry.ts'
import { mirrorAccess } from '../../../adapters/hosts-toml/mirror-access.ts'
import { withProbeName } from '../../../adapters/hosts-toml/probe-hosts.ts'
import { ContainerdClient } from '../../../adapters/stores/containerd/client.ts'
import type { NodeConfig } from '../../../base/core/config.ts'
import { describeError } from '../../../base/core/errors.ts'
import { fromStarlingHeader, registryHeader } from '../../../base/core/mirror-header.ts'
import { installCheckRepository } from '../../../base/core/reference.ts'
import { fetchTestImage, removeTestImage, testRegistry } from './test-transfer.ts'

const timeoutMs = 45_000

/** With `transferred`, only Starling's own request has verified the mirror. With `bypassed`, containerd has not reached it. */
export type TestPullResult =
  { readonly outcome: 'pulled' } | { readonly outcome: 'transferred' | 'bypassed'; readonly reason: string }

/**
 * Gets the test image from a peer, first directly and then through CRI, and removes it again.
 * @throws StarlingError PEER_UNREACHABLE, STORE_UNAVAILABLE
 */
export async function pullTestImage(config: NodeConfig, digest: string): Promise<TestPullResult> {
  await fetchTestImage(config, digest)
  const { store, certsDir, manageHosts } = config
  if (store.type !== 'containerd' || !sharesCriImages(store))
    return { outcome: 'transferred', reason: 'Starling does not share the images of CRI' }
  if (!manageHosts) return { outcome: 'transferred', reason: 'Starling does not manage its hosts.toml files' }
  const registry = await testRegistry(config)
  const headers = { [fromStarlingHeader]: '1', [registryHeader]: registry }
  const pull = (name: string) => criPull(store.socket, `${name}/${installCheckRepository}@${digest}`)
  try {
    const result = await withProbeName(certsDir, registry, addressOf(mirrorAccess(config)), pull, { headers })
    return result ?? { outcome: 'transferred', reason: `the hosts.toml for ${registry} lacks the mirror` }
  } finally {
    await removeTestImage({ ...config, store: { ...store, namespaces: ['k8s.io'] } })
  }
}

async function criPull(socket: string, image: string): Promise<TestPullResult> {
  using client = new ContainerdClient(socket)
  try {
    await client.criPull(image, undefined, AbortSignal.timeout(timeoutMs))
    return { outcome: 'pulled' }
  } catch (error) {
    const { details = describeError(error) } = ((error as Error).cause ?? {}) as { details?: string }
    // A later failure, such as a policy that requires signed images, does not concern the mirror.
    const outcome = details.includes('failed to resolve') ? 'bypassed' : 'transferred'
    return { outcome, reason: details.replaceAll(` "${image}"`, '') }
  }
}
