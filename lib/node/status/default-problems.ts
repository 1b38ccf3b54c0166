import { resolveTagsOf } from '../../base/config/tag-policy.ts'
import { advice } from '../../base/core/advice.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import { type Problem, problem } from '../../base/core/problems.ts'
import { hasPrivateImages, resolveConfig } from '../../base/core/resolved-config.ts'

/** Warns about the chart's risky defaults. It also tests the values, because a Kustomize patch can change one and keep the chart's comment. */
export function defaultProblems(config: NodeConfig): Problem[] {
  const problems: Problem[] = []
  if (config.unchosen?.includes('private') && !hasPrivateImages(resolveConfig(config).access))
    problems.push(
      problem(
        'PRIVATE_NOT_SET',
        `any pod can pull a node's private images without a pull secret`,
        `${advice.set({ private: 'credentials' })}; or to accept that, ${advice.set({ private: [] })}`,
      ),
    )
  if (config.unchosen?.includes('resolveTags') && resolveTagsOf(config, '*') === true)
    problems.push(
      problem(
        'TAGS_UNCHECKED',
        `a tag that is pushed again keeps its old build`,
        `${advice.set({ resolveTags: 'current' })}; or to accept that, ${advice.set({ resolveTags: true })}`,
      ),
    )
  return problems
}
