// Explains why other nodes could not pull an imported image.

import { offerFilter, resolveTagsOf } from '../../base/config/tag-policy.ts'
import { advice } from '../../base/core/advice.ts'
import { isMirrored, isShareable, type MirrorSet } from '../../base/core/cluster.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import { StarlingError } from '../../base/core/errors.ts'
import { parseReference } from '../../base/core/reference.ts'
import { importAccessWarning } from './access-warning.ts'

/** Returns an error if peers serve no part of the image. */
export function notSharedError(
  name: string,
  config: NodeConfig,
  mirrors: MirrorSet,
): StarlingError | undefined {
  const { registry, repository, tag } = parseReference(name)
  const error = (why: string, hint: string) =>
    new StarlingError('USAGE', `other nodes cannot pull ${name}, because ${why}`, { hint })
  if (!isShareable(registry))
    return error(
      `${registry} is never mirrored`,
      `tag the image for another registry, or use ${advice.plugin('import FILE --copies all')}`,
    )
  if (!isMirrored(mirrors, registry))
    return error(
      `${registry} is not mirrored`,
      `tag the image for a mirrored registry, or ${advice.mirror(registry)}`,
    )
  if (offerFilter(config).excludes(registry, repository, tag))
    return error('it matches excludeReferences', 'change that setting, or rename the image')
  return undefined
}

/** Names the settings that keep pods from pulling shared images. */
export function pullWarnings(names: readonly string[], config: NodeConfig): string[] {
  const filter = offerFilter(config)
  const warnings = names.map((name) => {
    const { registry, repository, tag } = parseReference(name)
    if (tag === undefined) return undefined
    const resolve = resolveTagsOf(config, registry)
    if (resolve === 'current') return undefined
    if (!filter.offers(registry, repository, tag))
      return `peers do not resolve ${name}, so pods would pull it from ${registry}; use another tag, or ${advice.set({ resolveTags: 'current' })}`
    if (resolve === true) return undefined
    return `${registry} resolves ${name}, because resolveTags is ${resolve}; pull by digest, or set it to current for that registry`
  })
  return [...warnings, importAccessWarning(names, config.access)].filter((warning) => warning !== undefined)
}

/** Returns a warning if pins do not protect images on this containerd version. */
export async function pinWarning(store: NodeConfig['store']): Promise<string | undefined> {
  if (store.type !== 'containerd') return undefined
  const { ContainerdClient } = await import('../../adapters/stores/containerd/client.ts')
  const { pinProblem } = await import('../../adapters/stores/containerd/pins.ts')
  using client = new ContainerdClient(store.socket)
  return pinProblem(await client.version().catch(() => ''))
}
