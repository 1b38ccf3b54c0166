import { type LookupAnswer, type LookupQuery, miss } from '../../base/core/lookup.ts'
import type { TagServices } from './references.ts'

/** Runs the lookup for a local client, and records what its request shows about containerd's success at the registry. */
export async function observePull(
  registry: string,
  { target, entry, claim }: LookupQuery,
  lookUp: () => Promise<LookupAnswer>,
  { pulls, attempts, failures, pages, limits, privateManifests }: TagServices,
): Promise<LookupAnswer> {
  const { repository } = target
  if (entry === 'second') failures.registryFailed(registry)
  if (claim !== undefined && target.kind === 'digest') {
    const part = { registry, repository, digest: target.digest, isManifest: claim.isManifest === true }
    if (claim.isPage) pages?.requested(registry)
    const left =
      entry === 'second' && part.isManifest ? await privateManifests?.afterDownload(part) : undefined
    const replacement = left === 'failed' ? await lookUp() : undefined
    if (replacement?.found) return replacement
    privateManifests?.requested(part, entry)
    attempts.downloads(part, claim.isPage === true || entry === 'second')
    if (entry === 'first') limits?.pullProceeds(part)
    if (part.isManifest) pulls.manifestRequested(part)
    // The first entry has already tried the peers, and has settled this node's role in the download.
    if (entry === 'second')
      return miss(registry, 'registry-failed', failures.unserved(part, left === 'unexplained'))
    const answer = await lookUp()
    if (answer.found) return answer
    // A repeated claim has no entry either.
    if (entry === undefined && !claim.isSpooled && claim.lost.length === 0) pulls.unserved(part)
    // Containerd still tries the registry, but reports only the first host's error for a download.
    const failure = failures.causeOf(part)
    return failure === undefined ? answer : { failure, ...answer }
  }
  const name = { registry, repository, reference: target.kind === 'tag' ? target.tag : target.digest }
  async function resolve(): Promise<LookupAnswer> {
    if (entry === 'first') failures.retried(name)
    const answer = await lookUp()
    if (answer.found) failures.resolved(name)
    else if (entry === 'first') limits?.pullBegan(name)
    if (answer.found || entry !== 'second') return answer
    const { cause, isMissing } = await failures.unresolved(name, answer)
    return { ...miss(registry, 'registry-failed', cause), ...(!isMissing && { failure: cause }) }
  }
  return entry === undefined ? resolve() : attempts.observe(name, entry, resolve)
}
