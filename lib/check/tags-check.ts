import { tagSources } from '../config/hosts/asked-hosts.ts'
import type { RegistriesPlan } from '../config/registries-file.ts'
import { resolveTagsOf } from '../config/tag-policy.ts'
import { forEachBounded } from '../core/bounded.ts'
import { type CheckLine, ok, warning } from '../core/check-line.ts'
import { isMirrored } from '../core/cluster.ts'
import type { NodeConfig } from '../core/config.ts'
import { sectionToChange } from '../system/own-place.ts'
import { probeUpstream } from '../upstream/upstream-probe.ts'

const maxRegistries = 16
const what = 'tags'

/** Checks the `resolveTags` entries, and whether the registries set to `fresh` are reachable. */
export async function tagLines(config: NodeConfig, registries: RegistriesPlan): Promise<CheckLine[]> {
  const { names, wildcard } = registries.mirrors
  const fresh = names.filter((name) => resolveTagsOf(config, name) === 'fresh')
  const unknown = Object.keys(config.resolveTags ?? {}).filter(
    (name) => name !== '*' && !isMirrored(registries.mirrors, name),
  )
  const lines: CheckLine[] = unknown.map((name) => ({
    what,
    ...warning(
      'CONFIG_INEFFECTIVE',
      `resolveTags names ${name}, which is not mirrored: correct it, or add it under ${sectionToChange('mirrors', registries.file)}`,
    ),
  }))
  await forEachBounded(fresh.slice(0, maxRegistries), maxRegistries, async (registry) => {
    const sources = await tagSources(config, registries, registry)
    if (sources.length === 0) {
      const detail = `${registry}: peers resolve tags, because containerd has no upstream endpoint; resolveTags: fresh has no effect`
      lines.push({ what, ...warning('CONFIG_INEFFECTIVE', detail) })
      return
    }
    const problems = await Promise.all(sources.map(probeUpstream))
    const [problem] = problems
    lines.push({
      what,
      ...(problems.includes(undefined)
        ? ok(`${registry} resolves tags, and peers take over while it is unreachable`)
        : warning(
            'REGISTRY_UNREACHABLE',
            `${registry} cannot be reached from here, so peers resolve its tags: ${problem}`,
          )),
    })
  })
  if (wildcard && resolveTagsOf(config, '*') === 'fresh') {
    lines.push({
      what,
      ...ok('every other registry resolves its tags, and peers take over while it is unreachable'),
    })
  }
  return lines.sort((a, b) => (a.detail < b.detail ? -1 : 1))
}
