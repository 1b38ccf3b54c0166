import type { ManifestName } from '../../adapters/upstream/registry-client.ts'
import { type Digest, isDigest } from '../../base/core/digest.ts'

export type { ManifestName }

/** A name, and one digest that the cluster holds for it. */
export interface HeldImage extends ManifestName {
  readonly digest: Digest
}

/**
 * A registry's latest response to an anonymous request for a tag or a digest. In released names, which cannot change, "verdict" also
 * means the result of a check, a label of two metrics, and a steward's reply.
 */
export interface AccessVerdict {
  readonly isPublic: boolean
  /** Wall clock time of the response. */
  readonly atMs: number
  /** False if the response may concern another image of the repository, another node or an earlier time. */
  readonly isVerified: boolean
  /** Identifies the host that served or refused the image. Absent after a 404. */
  readonly source?: string | undefined
  /** The refusal was a 403, with which registries also block single addresses. */
  readonly isForbidden?: boolean | undefined
  /**
   * Absent while the source of a public verdict is one of this node's endpoints. See rules/verdict-basis.ts.
   *
   * - `provisional`: from an earlier release, or from the grant through which this node has pulled the image.
   * - `ended`: its endpoint is gone. It is kept because a hosts.toml may be incomplete for a moment.
   */
  readonly standing?: 'provisional' | 'ended' | undefined
}

export function keyOf({ registry, repository, reference }: ManifestName): string {
  return `${registry}/${repository} ${reference}`
}

/** The `keyOf` of a manifest's name by digest. */
export function manifestKey({
  registry,
  repository,
  digest,
}: Record<'registry' | 'repository' | 'digest', string>): string {
  return keyOf({ registry, repository, reference: digest })
}

export function byDigest(
  { registry, repository }: Omit<ManifestName, 'reference'>,
  digest: Digest,
): HeldImage {
  return { registry, repository, reference: digest, digest }
}

/** Chooses one of a manifest's names for a request. The response about a tag covers its manifest too. */
export function preferredName<T extends HeldImage>(names: readonly T[]): T[] {
  const tagged = names.filter(({ reference }) => !isDigest(reference))
  return (tagged.length > 0 ? tagged : names).slice(0, 1)
}

/** The newer verdict wins, and a refusal wins a tie. An unverified "public" loses against any verified verdict. */
export function supersedes(next: AccessVerdict, known: AccessVerdict | undefined): boolean {
  if (known === undefined) return true
  const isWeak = ({ isPublic, isVerified }: AccessVerdict) => isPublic && !isVerified
  if (isWeak(next) && known.isVerified) return false
  if (isWeak(known) && next.isVerified) return true
  // Replacing a verified refusal with an unverified one would let a weak verdict follow.
  if (!known.isPublic && known.isVerified && !next.isVerified) return false
  return next.atMs === known.atMs ? !next.isPublic : next.atMs > known.atMs
}

/** The kind of denial that a verdict records. Only a 404 leaves a verified verdict without a source. */
export function denialIn(verdict: AccessVerdict | undefined): 'refused' | 'missing' | 'unknown' {
  if (verdict === undefined || verdict.isPublic) return 'unknown'
  return verdict.isVerified && verdict.source === undefined ? 'missing' : 'refused'
}
