import type { BlobName } from '../../base/core/lookup.ts'
import { installCheckRepository } from '../../base/core/reference.ts'
import { upTo } from '../../base/system/within.ts'
import { isDecisive } from './access-probes.ts'
import type { Endpoints } from './endpoints.ts'
import type { Evidence } from './evidence.ts'
import type { Grants } from './grants.ts'
import type { OpenImages } from './open-images.ts'
import { byDigest, type HeldImage } from './verdict.ts'

/** The layers of one pull wait this long for the result, in total. Without it, they come only from their own repository or public images. */
const maxWaitMs = 2_000

/** The access status of the image of a running pull. Both results are false while the registry has not responded. */
export interface PullCheck {
  /** Whether the registry has served the manifest anonymously. */
  isServed(): boolean
  /** Whether the registry withholds the manifest from anonymous clients. Never rejects. */
  isPrivate(): Promise<boolean>
}

export interface PullChecksOptions {
  readonly endpoints: Pick<Endpoints, 'probeImage'>
  readonly images: Pick<OpenImages, 'accessOf' | 'unverified'> & {
    readonly peers: Pick<OpenImages['peers'], 'learn'>
  }
  readonly evidence: Evidence
  readonly grants: Grants
}

/**
 * Finds out whether a pull needs credentials, which Starling lacks, by requesting its manifest anonymously. Every pull without a
 * grant is checked, so an earlier refusal cannot keep a public image private. A refusal is no verdict, because the pull may fail.
 */
export function checkPull(manifest: BlobName, options: PullChecksOptions): PullCheck {
  const { endpoints, images, evidence, grants } = options
  const image = byDigest(manifest, manifest.digest)
  // No registry has the installer's test image.
  if (images.accessOf(image).isOpen || manifest.repository === installCheckRepository) {
    const { wasServed = false } = grants.of(image)
    return { isServed: () => wasServed, isPrivate: async () => false }
  }
  let found: 'served' | 'withheld' | undefined
  const known = Promise.withResolvers<void>()

  async function queryRegistry(): Promise<void> {
    const probe = await endpoints.probeImage(image, { held: [], isPatient: true })
    if (!isDecisive(probe) || probe.result === 'inconclusive') return
    evidence.addReached(image.registry)
    found = probe.result === 'given' ? 'served' : 'withheld'
    if (found === 'served') grants.pullServed(image, probe.source)
    else grants.withheld(image.registry)
  }

  /** An earlier refusal in the repository spares the pull the wait. */
  async function queryCluster(): Promise<void> {
    if (!wasRefused(image, options)) await images.peers.learn(image, 'holders')
    if (!wasRefused(image, options)) return
    found ??= 'withheld'
    known.resolve()
  }

  queryRegistry().then(known.resolve, () => known.resolve())
  void queryCluster()
  // This registry is not expected to respond.
  if (images.unverified.list().some(({ registry }) => registry === image.registry)) known.resolve()
  let waiting: Promise<void> | undefined
  return {
    isServed: () => found === 'served',
    async isPrivate() {
      waiting ??= upTo(maxWaitMs, known.promise)
      await waiting
      return found === 'withheld'
    },
  }
}

/** A 404 does not count, because a public repository also sends it for a deleted image. */
function wasRefused(image: HeldImage, { evidence, grants }: PullChecksOptions): boolean {
  return [image, ...grants.fromRegistry()].some((other) => {
    if (other.registry !== image.registry || other.repository !== image.repository) return false
    const verdict = evidence.verdict(byDigest(other, other.digest))
    return verdict?.isPublic === false && verdict.source !== undefined
  })
}
