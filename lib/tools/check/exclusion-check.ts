import { type CheckLine, warning } from '../../base/core/check-line.ts'
import type { MirrorSet } from '../../base/core/cluster.ts'
import type { NodeConfig } from '../../base/core/config.ts'

/** Matches a pattern for a short Docker name without a registry, such as `^team/app` or `^nginx:1`. */
const firstWord = /^\^([a-z0-9-]+)(?:[/$]|:(?!\d+\/))/
/** Matches a pattern that is anchored before the tag, such as `team/app$`. */
const withoutTag = /^(?:\^|[^|]*\/)[\w-]+\$$/

/** Warns about patterns that omit the registry or the tag. They match nothing, so the images are still shared. */
export function exclusionLines(
  { excludeReferences }: Pick<NodeConfig, 'excludeReferences'>,
  { names }: MirrorSet,
): CheckLine[] {
  return excludeReferences.flatMap((pattern) => {
    const word = firstWord.exec(pattern)?.[1]
    const isWhole = word === undefined || names.some((name) => name.startsWith(word))
    const rest = withoutTag.test(pattern) ? `${pattern.slice(0, -1)}:` : pattern
    const hub = pattern.includes('/') ? '^docker\\.io/' : '^docker\\.io/library/'
    const right = isWhole ? rest : `${hub}${rest.slice(1)}`
    if (right === pattern) return []
    const detail = `${pattern} matches nothing, because references look like docker.io/library/nginx:1.27: write ${right}`
    return [{ what: 'excludeReferences', ...warning('CONFIG_INEFFECTIVE', detail) }]
  })
}
