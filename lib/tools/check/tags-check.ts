import { unknownHostsProblem } from '../../adapters/hosts-toml/upstream-hosts.ts'
import type { RegistriesPlan } from '../../base/config/registries-file.ts'
import { resolveTagsOf } from '../../base/config/tag-policy.ts'
import { advice } from '../../base/core/advice.ts'
import { forEachBounded } from '../../base/core/bounded.ts'
import { type CheckLine, ok, warning } from '../../base/core/check-line.ts'
import { isMirrored } from '../../base/core/cluster.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import { openRegistryClient } from './registry-client.ts'

const maxRegistries = 16
const what = 'tags'

/** Checks the `resolveTags` entries, and whether the registries set to `current` are reachable. */
export async function tagLines(config: NodeConfig, registries: RegistriesPlan): Promise<CheckLine[]> {
  const { names, wildcard } = registries.mirrors
  const checked = names.filter((name) => resolveTagsOf(config, name) === 'current')
  const unknown = Object.keys(config.tagModes).filter(
    (name) => name !== '*' && !isMirrored(registries.mirrors, name),
  )
  const lines: CheckLine[] = unknown.map((name) => ({
    what,
    ...warning(
      'CONFIG_INEFFECTIVE',
      `resolveTags names ${name}, which is not mirrored: correct it, or ${advice.mirror(name)}`,
    ),
  }))
  using client = openRegistryClient(config, registries)
  await forEachBounded(checked.slice(0, maxRegistries), maxRegistries, async (registry) => {
    const result = await client.probeRegistry(registry)
    if (result.state === 'hosts-unknown') return
    // An air gap's registries are absent or never respond, so that is no fault.
    const why = result.state === 'down' ? result.problem : 'containerd has no upstream endpoint'
    const detail =
      result.state === 'up'
        ? `${registry} resolves tags, and peers take over while it is unreachable`
        : `${registry}: peers resolve tags without a check: ${why}`
    lines.push({ what, ...ok(detail) })
  })
  // With `private: credentials`, private-check.ts reports the registries with unknown hosts.
  const unknownHosts = unknownHostsProblem({ config, registries }, client.registriesWithUnknownHosts())
  if (unknownHosts !== undefined && config.access.mode === 'list')
    lines.push({ what, ...warning('REGISTRY_HOSTS_UNKNOWN', unknownHosts) })
  if (wildcard && resolveTagsOf(config, '*') === 'current') {
    lines.push({
      what,
      ...ok('every other registry resolves its tags, and peers take over while it is unreachable'),
    })
  }
  return lines.sort((a, b) => (a.detail < b.detail ? -1 : 1))
}
