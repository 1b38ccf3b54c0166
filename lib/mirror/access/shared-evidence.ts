import type { CatalogService } from '../../base/core/cluster.ts'
import { type Digest, isDigest } from '../../base/core/digest.ts'
import { createLru } from '../../base/core/lru.ts'
import type { Clock } from '../../base/core/ports.ts'
import type { AccessSettings } from '../../base/core/settings.ts'
import type { Endpoints } from './endpoints.ts'
import type { Evidence } from './evidence.ts'
import type { Grants } from './grants.ts'
import type { EvidenceQuery, EvidenceReport, ReportedVerdict } from './messages.ts'
import { isProvisional } from './rules/verdict-basis.ts'
import {
  type AccessVerdict,
  byDigest,
  type HeldImage,
  keyOf,
  type ManifestName,
  supersedes,
} from './verdict.ts'

const maxParts = 4_096

/**
 * `holders` know how they obtained an image. `cluster` adds other members, which may have a newer verdict. The `leader` is the holder
 * that queries the registry for all holders.
 */
export type Audience = 'holders' | 'cluster' | 'leader'

export interface SharedEvidenceOptions {
  /** Sends a query, and returns one promise for each recipient. */
  readonly askPeers: (
    query: EvidenceQuery & HeldImage,
    audience: Audience,
  ) => readonly Promise<EvidenceReport>[]
  readonly catalog: Pick<CatalogService, 'localAncestors'>
  readonly endpoints: Pick<Endpoints, 'refresh' | 'stateOf' | 'probeImage'>
  readonly evidence: Evidence
  readonly grants: Grants
  readonly settings: () => AccessSettings
  readonly clock: Clock
}

/** Exchanges evidence with peers, and maps layers and platform manifests to the image that has the evidence. */
export class SharedEvidence {
  readonly #options: SharedEvidenceOptions
  /** The images that holders have reported for parts, by `keyOf`. */
  readonly #imageOfPart = createLru<string, Digest>(maxParts)

  constructor(options: SharedEvidenceOptions) {
    this.#options = options
  }

  /** Returns the public or imported image that contains a digest, or else the name itself. */
  imageOf(name: ManifestName): ManifestName {
    const { catalog, evidence, grants } = this.#options
    if (!isDigest(name.reference)) return name
    const own = evidence.verdict(name)
    // Only a manifest is served or refused in its own right. A 404 is also the response for a layer.
    if (own?.source !== undefined) return name
    const images = [...catalog.localAncestors(name.reference), this.#imageOfPart.get(keyOf(name)) ?? []]
      .flat()
      .map((digest) => byDigest(name, digest))
    return (
      images.find((image) => evidence.verdict(image)?.isPublic) ??
      images.find((image) => Object.values(grants.of(image)).some(Boolean)) ??
      name
    )
  }

  /**
   * Adopts each peer's evidence as it arrives. Never rejects.
   * @returns the number of recipients
   */
  async learn(
    image: HeldImage,
    audience: Audience,
    purpose: EvidenceQuery['purpose'] = 'read',
    onReport?: (report: EvidenceReport) => void,
  ): Promise<number> {
    const askedMs = this.#options.clock.wallMs()
    let refreshing: Promise<void> | undefined
    const reports = this.#options.askPeers({ ...image, purpose }, audience).map(async (pending) => {
      const report = await pending
      if (report.verdict?.isPublic || report.tagVerdict?.isPublic) {
        refreshing ??= this.#options.endpoints.refresh(image.registry)
        await refreshing
      }
      this.#adopt(image, report, askedMs)
      onReport?.(report)
    })
    return (await Promise.allSettled(reports)).length
  }

  /** Reports this node's evidence. */
  report(query: EvidenceQuery): EvidenceReport {
    const { evidence, clock } = this.#options
    const { registry, digest, reference } = query
    const wasReached = evidence.wasReached(registry)
    if (digest === undefined) return { wasReached }
    const reported = (name: ManifestName): ReportedVerdict | undefined => {
      const known = evidence.verdict(name)
      if (known === undefined) return undefined
      const ageMs = Math.max(0, Math.ceil(clock.wallMs() - known.atMs))
      // Another holder must find out for itself, or one blocked node would keep an image from its grant.
      if (known.isForbidden) return { isPublic: false, isVerified: false, ageMs }
      return { ...known, ageMs, source: isProvisional(known) ? undefined : known.source }
    }
    const isTag = !isDigest(reference)
    const root = isTag ? digest : (this.imageOf(byDigest(query, digest)).reference as Digest)
    return {
      wasReached,
      verdict: reported(byDigest(query, root)),
      tagVerdict: isTag ? reported(query) : undefined,
      partOf: root === digest ? undefined : root,
    }
  }

  #adopt(image: HeldImage, report: EvidenceReport, askedMs: number): void {
    const { evidence } = this.#options
    const { wasReached, partOf } = report
    const digest = partOf ?? image.digest
    if (partOf !== undefined) this.#imageOfPart.set(keyOf(image), partOf)
    if (wasReached) evidence.addReached(image.registry)
    // Ages count from before the request, so that passing a verdict around never makes it newer.
    const merge = (name: ManifestName, { ageMs, ...reported }: ReportedVerdict) =>
      this.#merge(name, { ...reported, atMs: askedMs - ageMs })
    if (report.verdict !== undefined) merge(byDigest(image, digest), report.verdict)
    if (report.tagVerdict !== undefined) merge(image, report.tagVerdict)
  }

  /** A public verdict becomes this node's own only if it has the same endpoint, and so notices the end of the basis. */
  #merge(name: ManifestName, verdict: AccessVerdict): void {
    const { endpoints, evidence, grants } = this.#options
    const known = evidence.verdict(name)
    const isNewer = supersedes(verdict, known)
    if (!verdict.isPublic) {
      // Only this node's own request ends a provisional grant.
      if (isNewer && !grants.isProvisional(name)) grants.record(name, verdict)
    } else if (endpoints.stateOf(name.registry, verdict.source) === 'shared') {
      if (isNewer || verdict.isVerified) grants.record(name, verdict)
    }
  }
}
