// Converts the evidence that does not name its images: the verdicts of version 0.4.0 and earlier, which are about a repository, and the
// imports of version 0.5.0 and earlier, which are `registry@digest`. It applies only to the images that the node holds at its upgrade.

import { dockerNamespace } from '../../base/core/store-view.ts'
import { type EvidenceDocument, type ImportEvidence, listOf, readVerdicts } from './evidence-file.ts'
import type { LocalImage } from './imported-images.ts'
import { type AccessVerdict, byDigest, type HeldImage, type ManifestName, supersedes } from './verdict.ts'

/** The part of `Evidence` that receives the result. */
interface NamedEvidence {
  verdict(name: ManifestName): AccessVerdict | undefined
  verdictOfImage(image: HeldImage): AccessVerdict | undefined
  setVerdict(name: ManifestName, verdict: AccessVerdict): void
  importOf(image: HeldImage): ImportEvidence | undefined
  setImport(image: HeldImage, record: ImportEvidence): void
}

export interface UnnamedEvidence {
  /** By `registry/repository`. */
  readonly verdicts: ReadonlyMap<string, AccessVerdict>
  readonly imported: ReadonlySet<unknown>
  readonly confirmed: ReadonlySet<unknown>
}

/** Undefined if the file has nothing to convert. Versions up to 0.14.0 kept these fields after their conversion, for a rollback. */
export function unnamedEvidenceIn(saved: EvidenceDocument): UnnamedEvidence | undefined {
  const verdicts = new Map(
    readVerdicts(saved.verdicts).filter(([, { isPublic }]) => !isPublic || saved.isMigrated !== true),
  )
  const imported = new Set(saved.importedNames === undefined ? listOf(saved.imported) : [])
  const confirmed = new Set(listOf(saved.confirmedImports))
  return verdicts.size + imported.size === 0 ? undefined : { verdicts, imported, confirmed }
}

export function nameEvidence(
  unnamed: UnnamedEvidence,
  images: readonly LocalImage[],
  evidence: NamedEvidence,
): void {
  for (const image of images) {
    const name = byDigest(image, image.digest)
    const earlier = unnamed.verdicts.get(`${image.registry}/${image.repository}`)
    const verdict = earlier && { ...earlier, isVerified: false }
    const known = evidence.verdict(name)
    if (verdict !== undefined && (verdict.isPublic ? supersedes(verdict, known) : known === undefined))
      evidence.setVerdict(name, verdict)
    nameImport(unnamed, image, evidence)
  }
}

/** Those versions also recorded a private image that was imported under another name, and a build that Docker has pushed since. */
function nameImport(
  { imported, confirmed }: UnnamedEvidence,
  image: LocalImage,
  evidence: NamedEvidence,
): void {
  const { registry, digest, provenance, stored } = image
  const key = `${registry}@${digest}`
  if (!imported.has(key) || provenance === 'built' || provenance === 'staged') return
  if (evidence.importOf(image) !== undefined || (stored.pulled && !confirmed.has(key))) return
  const isDoubtful =
    stored.namespace === dockerNamespace || evidence.verdictOfImage(image)?.isPublic === false
  const proof = confirmed.has(key) && !isDoubtful ? 'confirmed' : 'presumed'
  evidence.setImport(image, { proof, basis: undefined })
}
