import { mirrorUrl } from '../../base/config/mirror-url.ts'
import { compileReferencePattern } from '../../base/config/reference-pattern.ts'
import { rewritesOfMirror } from '../../base/config/rewritten-names.ts'
import type { NodeSettings } from '../../base/config/settings-watcher.ts'
import { offerFilter, resolveTagsOf } from '../../base/config/tag-policy.ts'
import { isMirrored, isShareable } from '../../base/core/cluster.ts'
import type { Digest } from '../../base/core/digest.ts'
import { ignoreErrors } from '../../base/core/errors.ts'
import type { StepCode } from '../../base/core/explain-codes.ts'
import type { WhereView } from '../../base/core/ops-view.ts'
import { formatReference, type Reference } from '../../base/core/reference.ts'
import { isSharedTag } from '../../mirror/admission/references.ts'
import type { TagResolution } from '../../mirror/admission/tag-facts.ts'
import { type Step, stepsOf } from './explain-step.ts'
import type { StatusSources } from './status-sources.ts'

/** Explains which configuration rule applies to an image. */
export function explainRule(reference: Reference, { config, registries, mirrors }: NodeSettings): Step {
  const { registry, repository, tag = 'latest', digest } = reference
  const stepOf = stepsOf('rule')
  if (!isShareable(registry))
    return stepOf(
      'bad',
      'not-mirrored',
      `${registry} is excluded: a loopback address can be a different registry on each node`,
    )
  if (!isMirrored(mirrors, registry)) {
    return stepOf(
      'bad',
      'not-mirrored',
      `${registry} is not mirrored: ${registries.file} does not list it under mirrors`,
    )
  }
  const name = `${registry}/${repository}:${digest === undefined ? tag : ''}`
  const pattern = config.excludeReferences.find((text) => compileReferencePattern(text).test(name))
  if (pattern !== undefined) {
    return stepOf(
      'warning',
      'excluded',
      `${JSON.stringify(pattern)} of excludeReferences matches: it is not shared`,
    )
  }
  const rewrites = rewritesOfMirror(registries, registry, mirrorUrl(config.registry.listen)) ?? []
  const rewrite = rewrites.find(({ pattern }) => ignoreErrors(() => new RegExp(pattern).test(repository)))
  if (rewrite !== undefined) {
    const { pattern, replacement, place } = rewrite
    const where = place === undefined ? registries.file : `${registries.file}:${place.line}`
    return stepOf(
      'good',
      'rewritten',
      `the rewrite ${JSON.stringify(pattern)} → ${JSON.stringify(replacement)} (${where}) changes its repository name`,
    )
  }
  return stepOf('good', 'mirrored', `${registry} is mirrored, and no pattern of excludeReferences matches`)
}

/** Begins the resolution of a tag as containerd's first request would. Undefined unless `resolveTags` is `current`. */
export function beginCurrentTag(
  { registry, repository, tag = 'latest', digest }: Reference,
  { settings, mirror, hosts }: StatusSources,
): TagResolution | undefined {
  if (digest !== undefined || settings.current().tagRules?.(registry).resolve !== 'current') return undefined
  const entry = hosts.snapshot().hasSecondEntry(registry) ? 'first' : undefined
  return mirror.network()?.tags.resolver.begin({ registry, repository, tag }, { entry, isPassive: true })
}

/**
 * Checks a tag under `resolveTags: current`, as a pull would. Call it only for an image that any pod may pull.
 * @returns undefined if the other rules for tags apply. `digest` is the build that a pull would get, if it is known.
 */
export async function explainCurrentTag(
  { registry, repository, tag = 'latest' }: Reference,
  resolution: TagResolution,
  { mirror }: StatusSources,
): Promise<{ step: Step; digest: Digest | undefined } | undefined> {
  const decision = await resolution.decide()
  const { basis, detail } = decision
  const name = `${registry}/${repository}:${tag}`
  const result = (state: Step['state'], code: StepCode, text: string, digest?: Digest) =>
    ({ step: { step: 'tag', state, code, text }, digest }) as const
  if (decision.isReplaced && 'digest' in decision) return result('bad', 'not-served', detail, decision.digest)
  if (basis === 'moved') return result('good', 'moved', detail, decision.digest)
  if (basis === 'unchanged')
    return result('good', 'current', `${name} is current: ${detail}`, decision.digest)
  if (basis === 'registry') {
    // `explainTag` names the nodes that have the tag only for other platforms.
    if (mirror.network()?.tags.builds.known({ registry, repository, tag }).found.state === 'foreign')
      return undefined
    const held = (await resolution.afterFailure())?.build?.digest
    return held === undefined
      ? result('good', 'upstream-decides', detail)
      : result('warning', 'unchecked', `${detail}; if it fails there, peers resolve ${name} to ${held}`, held)
  }
  const digest = decision.build?.digest
  if (digest === undefined || basis === 'cluster') return undefined
  return basis === 'import'
    ? result('good', 'agreed', `${name} is ${digest}: ${detail}, so ${registry} is not requested`, digest)
    : result('warning', 'unchecked', `peers resolve ${name} to ${digest}; ${detail}`, digest)
}

/** Explains whether peers or the registry resolve the tag. */
export function explainTag(
  reference: Reference,
  found: WhereView,
  { settings, mirror }: StatusSources,
  isComplete: boolean,
): Step | undefined {
  const { registry, repository, tag = 'latest' } = reference
  const network = mirror.network()
  if (network === undefined || found.code === 'not-mirrored') return undefined
  const { config } = settings.current()
  const name = formatReference({ ...reference, tag })
  const stepOf = stepsOf('tag')
  const resolve = resolveTagsOf(config, registry)
  if (!isSharedTag(offerFilter(config), network.catalog, { registry, repository, tag }, resolve)) {
    const why =
      tag === 'latest' && !config.shareLatest && resolve !== 'current'
        ? 'shareLatest is off'
        : 'it is excluded'
    return stepOf(
      'warning',
      'excluded',
      `the registry resolves ${name}: ${why}; its content can still come from peers`,
    )
  }
  if (resolve === false)
    return stepOf('warning', 'excluded', `the registry resolves ${name}: resolveTags is off for ${registry}`)
  const { found: known, digest: chosen } = network.tags.builds.known({ registry, repository, tag })
  if (known.state === 'agreed' && !isComplete) {
    const text = `the cluster lacks parts of ${name}, so peers resolve it to ${known.digest} only if the registry cannot`
    return stepOf('warning', 'incomplete', text)
  }
  if (known.state === 'agreed' && 'isImport' in network.catalog.findTag(registry, repository, tag))
    return stepOf('good', 'agreed', `${name} is ${known.digest}, its last import`)
  if (known.state === 'agreed')
    return stepOf('good', 'agreed', `${name} is ${known.digest}: the nodes that have it agree`)
  if (known.state === 'foreign')
    return stepOf('warning', 'other-platform', `${known.detail}; containerd falls back to the registry`)
  if (known.state === 'unknown')
    return stepOf(
      'warning',
      'unknown-tag',
      `no live node knows ${name}: containerd falls back to the registry`,
    )
  const sides = known.sides.map(({ digest, holders }) => `${digest.slice(0, 19)} on ${holders}`).join(', ')
  const verdict = chosen === undefined ? 'the registry decides' : `${chosen.slice(0, 19)} is served`
  const code = chosen === undefined ? 'tag-disputed' : 'majority'
  return stepOf('warning', code, `the nodes disagree on ${name} (${sides}): ${verdict}`)
}
