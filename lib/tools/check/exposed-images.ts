import type { RegistriesPlan } from '../../base/config/registries-file.ts'
import { advice } from '../../base/core/advice.ts'
import { forEachBounded } from '../../base/core/bounded.ts'
import { type CheckResult, warning } from '../../base/core/check-line.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import { isDigest } from '../../base/core/digest.ts'
import type { ImageView } from '../../base/core/ops-view.ts'
import { someOf } from '../../base/core/some-of.ts'
import { imageAccess } from '../../mirror/access/rules/image-access.ts'
import { listClusterImages } from './cluster-images.ts'
import type { NodeQuestions } from './node-facts.ts'
import { openRegistryClient } from './registry-client.ts'

/** No probe starts after this time. */
const timeoutMs = 5_000
const concurrentRegistries = 16
const concurrentProbes = 4
/** The check of a registry ends once it has found this many exposed repositories. */
const maxExamples = 4

/**
 * Warns if the cluster holds images that their registry serves only with credentials, and that `private` does not cover. It requests
 * one manifest per repository anonymously.
 */
export async function exposedImagesResult(
  config: NodeConfig,
  plan: RegistriesPlan,
  ops: Pick<NodeQuestions, 'listImages'>,
): Promise<CheckResult | undefined> {
  const { access } = config
  if (access.mode !== 'list') return undefined
  // These images are open only because the list omits them.
  const withoutList = { ...access, mode: 'credentials', listed: [] } as const
  const images = (await oneImagePerRepository(ops)).filter(
    (image) => imageAccess(access, image).isOpen && !imageAccess(withoutList, image).isOpen,
  )
  const deadline = AbortSignal.timeout(timeoutMs)
  using client = openRegistryClient(config, plan)
  const exposed: string[] = []
  const byRegistry = Map.groupBy(images, ({ registry }) => registry)
  await forEachBounded(byRegistry, concurrentRegistries, async ([registry, own]) => {
    const hosts = (await client.hostsOf(registry)) ?? []
    // Containerd uses the node's own credentials for every pod, so `private` would change nothing.
    if (hosts.some(({ hasCredentials }) => hasCredentials)) return
    let examples = 0
    let isAvailable = true
    await forEachBounded(own, concurrentProbes, async ({ repository, tag, digest }) => {
      if (!isAvailable || examples >= maxExamples || deadline.aborted) return
      const result = await client.probeAccess(registry, repository, tag || digest, [digest].filter(isDigest))
      if (result === 'unknown') isAvailable = false
      if (result !== 'refused') return
      examples++
      exposed.push(`${registry}/${repository}`)
    })
  })
  if (exposed.length === 0) return undefined
  return warning(
    'PRIVATE_EXPOSED',
    `any pod can pull ${someOf(exposed.sort(), 3)} from the cluster, although the registry requires credentials; list these images in private, or ${advice.set({ private: 'credentials' })}`,
  )
}

/** Returns an empty list if the node is not running. */
async function oneImagePerRepository(ops: Pick<NodeQuestions, 'listImages'>): Promise<ImageView[]> {
  const { images } = await listClusterImages(ops)
  return [...new Map(images.map((image) => [`${image.registry}/${image.repository}`, image])).values()]
}
