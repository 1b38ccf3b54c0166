import {
  embeddedMirrorProblem,
  unsharedProblem,
  unsharedRegistries,
} from '../../adapters/hosts-toml/embedded-mirror.ts'
import { readHosts } from '../../adapters/hosts-toml/hosts-folder.ts'
import { readHostsSnapshot } from '../../adapters/hosts-toml/hosts-snapshot.ts'
import {
  blocksLostWithEmbeddedMirror,
  lostBlocksProblem,
  registryFilesOf,
} from '../../adapters/hosts-toml/registry-blocks.ts'
import { blockSettingsOf } from '../../adapters/hosts-toml/registry-hosts.ts'
import type { RegistryClient } from '../../adapters/upstream/registry-client.ts'
import type { RegistriesPlan } from '../../base/config/registries-file.ts'
import { advice } from '../../base/core/advice.ts'
import { type CheckLine, ok, warning } from '../../base/core/check-line.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import type { HostsSnapshot } from '../../base/core/hosts-snapshot.ts'
import type { ImageView } from '../../base/core/ops-view.ts'
import { listClusterImages } from './cluster-images.ts'
import type { NodeQuestions } from './node-facts.ts'
import { openRegistryClient } from './registry-client.ts'

const maxLines = 50
const maxProbes = 16
/** A node needs these before its Starling runs: RKE2's own programs, the pod sandbox, and the image of Starling's pod. */
const startupRepository = /(?:^|\/)(?:rke2-runtime|(?:mirrored-)?pause|starling|library\/node)$/

/** While the embedded mirror of K3s or RKE2 is on, lists the images that would no longer be available without it, with their fixes. */
export async function embeddedMirrorLines(
  config: NodeConfig,
  plan: RegistriesPlan,
  ops: Pick<NodeQuestions, 'listImages'>,
): Promise<CheckLine[]> {
  const hosts = await readHostsSnapshot(config)
  const exposure = embeddedMirrorProblem(hosts.embeddedRegistries)
  if (exposure === undefined) return []
  const { images: all, isComplete } = await listClusterImages(ops)
  const images = all.filter(({ registry }) => hosts.hasEmbeddedMirror(registry))
  using client = openRegistryClient(config, plan)
  // Most refused images are merely private, so they must not displace the others.
  const rank = ({ withoutRegistry }: ImageView) => Number(withoutRegistry?.upstream === 'refused')
  const details = [
    ...new Set([
      ...(await lostPolicy(config, hosts, plan)),
      ...(await startupImages(images, client)),
      ...images.toSorted((a, b) => rank(a) - rank(b)).flatMap((image) => declinedImage(image, hosts) ?? []),
    ]),
  ]
  const more = details.splice(maxLines).length
  if (more > 0) details.push(`${more} more images may need it; see ${advice.command('images --output json')}`)
  if (!isComplete) details.push(`only ${all.length} images could be checked; see ${advice.command('images')}`)
  const results = details.map((detail) => warning('EMBEDDED_MIRROR_NEEDED', detail))
  return [
    warning('EMBEDDED_MIRROR_ON', exposure),
    ...(results.length > 0 ? results : [ok('no shared image depends on it')]),
  ].map((result) => ({ what: 'embedded mirror', ...result }))
}

/** Describes the registries that would no longer be shared or blocked. */
async function lostPolicy(config: NodeConfig, hosts: HostsSnapshot, plan: RegistriesPlan): Promise<string[]> {
  const files = registryFilesOf(await readHosts(config.certsDir).catch(() => []))
  const lost = blocksLostWithEmbeddedMirror(files, plan, blockSettingsOf(config))
  return [
    unsharedProblem(unsharedRegistries(hosts.embeddedRegistries, plan.mirrors)),
    lostBlocksProblem(lost, [...config.blockedRegistries, ...lost]),
  ].filter((detail) => detail !== undefined)
}

/** Describes the images that Starling cannot serve in time, unless their registry does. */
async function startupImages(images: readonly ImageView[], client: RegistryClient): Promise<string[]> {
  const needed = images.filter(
    ({ repository, withoutRegistry }) =>
      withoutRegistry?.neededAtStartup || startupRepository.test(repository),
  )
  const details = needed.map(async ({ reference, registry, repository, tag, digest }, index) => {
    const result =
      index < maxProbes ? await client.probeAccess(registry, repository, tag || digest) : 'unknown'
    const hasLogin = (await client.hostsOf(registry))?.some(({ hasCredentials }) => hasCredentials)
    if (result === 'given' || (result === 'refused' && hasLogin)) return []
    return `${reference}: a node that joins or upgrades may need it before Starling runs there, and its registry did not serve it; put its archive in the agent/images directory of every node, or push it to the registry`
  })
  return (await Promise.all(details)).flat()
}

/** Describes an image that Starling leaves to a registry that may not have it. */
function declinedImage(
  { reference, registry, withoutRegistry }: ImageView,
  hosts: HostsSnapshot,
): string | undefined {
  if (withoutRegistry === undefined || withoutRegistry.pullable) return undefined
  const { reason, detail, upstream, fix = detail } = withoutRegistry
  if (upstream === 'missing') return `${reference}: its registry does not have it, or hides it; ${fix}`
  if (upstream === 'unknown') return `${reference}: its registry has not responded about it; ${fix}`
  if (upstream === 'refused')
    return `${reference}: its registry requires credentials, or does not have it; ${fix}`
  // `startupImages` reports it.
  if (withoutRegistry.neededAtStartup) return undefined
  // The embedded mirror cannot serve an incomplete image either.
  const isLost = reason === 'import-not-shared' || (hosts.hasNoUpstream(registry) && reason !== 'incomplete')
  return isLost ? `${reference}: ${detail}` : undefined
}
