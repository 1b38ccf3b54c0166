import { isDigest } from '../../base/core/digest.ts'
import type { Reference } from '../../base/core/reference.ts'
import type { Basis } from '../../mirror/access/basis.ts'
import type { Step } from './explain-step.ts'
import type { StatusSources } from './status-sources.ts'

/** Adds to the `rule` step why any pod may pull an image that the cluster holds. */
export async function withBasis(
  rule: Step | undefined,
  reference: Reference | undefined,
  digest: string | null,
  { mirror }: Pick<StatusSources, 'mirror'>,
): Promise<{ rule: Step | undefined; basis?: Basis }> {
  const isShared = rule?.code === 'mirrored' || rule?.code === 'rewritten' || rule?.code === 'air-gapped'
  if (!isShared || reference === undefined || digest === null || !isDigest(digest)) return { rule }
  const { registry, repository, tag = 'latest' } = reference
  const image = { registry, repository, reference: reference.digest ?? tag, digest }
  const basis = await mirror.network()?.imageAccess.basisOf(image)
  if (basis === undefined) return { rule }
  // That step already gives its reason.
  if (rule.code === 'air-gapped') return { rule, basis }
  return { rule: { ...rule, text: `${rule.text}; any pod can pull it: ${describeBasis(basis)}` }, basis }
}

function describeBasis({ kind, name }: Basis): string {
  switch (kind) {
    case 'endpoint':
      return `${name ?? "another node's endpoint"} has served it without credentials`
    case 'import':
      return name === null ? 'another node has imported it' : `${name} is an import`
    case 'provisional':
      return 'an earlier release or a peer has recorded it as public, and no endpoint has confirmed that yet'
    case 'setting':
      if (name === 'hosts.toml') return "the registry's hosts.toml lists no endpoint"
      return name === 'private' ? 'the private setting does not cover it' : `it matches ${name}`
  }
}
