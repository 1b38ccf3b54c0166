import type { CorruptionEvidence } from '../../../base/core/lookup.ts'

const sentences: Readonly<Record<CorruptionEvidence['evidence'], string>> = {
  digest: 'a blob received only from that node does not match its digest',
  copy: 'its complete copy does not match the digest',
  map: 'its chunk map does not match the verified blob',
  piece: 'a piece that it sent does not match the verified blob',
}

export const evidences = Object.keys(sentences) as readonly CorruptionEvidence['evidence'][]

/** Describes the evidence that a peer sent corrupt data, as a clause for use in a message. */
export function describeEvidence(evidence: CorruptionEvidence['evidence']): string {
  return sentences[evidence]
}
