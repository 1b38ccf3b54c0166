import type { EndpointUrl } from './endpoint-url.ts'
import type { RegistriesPlan, RegistryEntry } from './registries-file.ts'
import type { Rewrite } from './rewrite.ts'
import { patternProblem } from './safe-pattern.ts'

/**
 * The rewrites that K3s and RKE2 apply to this mirror when they list it as an endpoint. Undefined if the mirror
 * receives the original names.
 */
export function rewritesOfMirror(
  plan: RegistriesPlan,
  registry: string,
  mirrorUrl: string | undefined,
): RegistryEntry['rewrites'] | undefined {
  const entry =
    plan.entries.find((candidate) => candidate.registry === registry) ??
    plan.entries.find((candidate) => candidate.registry === '*')
  if (entry === undefined || entry.rewrites.length === 0) return undefined
  const isAsked = entry.endpoints.length === 0 || entry.endpoints.some((url) => isMirror(url, mirrorUrl))
  return isAsked ? entry.rewrites : undefined
}

/** Whether an endpoint is this node's mirror. */
export function isMirror({ url }: Pick<EndpointUrl, 'url'>, mirrorUrl: string | undefined): boolean {
  return mirrorUrl !== undefined && url === `${mirrorUrl}/v2`
}

/** Finds the known repositories whose rewritten name equals the requested one. */
export function originalNames(
  rewrites: readonly Rewrite[],
  asked: string,
  known: readonly string[],
): readonly string[] {
  const rewritten = rewriterOf(rewrites)
  return known.filter((name) => rewritten(name) === asked)
}

/** Returns a function that applies the first rewrite that changes a repository name. */
export function rewriterOf(rewrites: readonly Rewrite[]): (repository: string) => string {
  const rules = rewrites
    // These patterns run on repository names from other nodes, so they must be safe.
    .filter(({ pattern }) => patternProblem(pattern) === undefined)
    .map(({ pattern, replacement }) => ({ pattern: new RegExp(pattern, 'g'), replacement }))
  return (name) => {
    for (const { pattern, replacement } of rules) {
      const changed = name.replaceAll(pattern, (...match: unknown[]) => expanded(replacement, match))
      if (changed !== name) return changed
    }
    return name
  }
}

/** Expands a replacement as Go's `regexp.Expand` does: `$1x` refers to a group named `1x`, which is empty. */
function expanded(replacement: string, match: readonly unknown[]): string {
  return replacement.replaceAll(/\$(?:\$|(\w+)|\{(\w+)\})/g, (whole, plain?: string, braced?: string) => {
    const name = plain ?? braced
    if (name === undefined) return whole.slice(1)
    const group = /^\d+$/.test(name) ? match[Number(name)] : undefined
    return typeof group === 'string' ? group : ''
  })
}
