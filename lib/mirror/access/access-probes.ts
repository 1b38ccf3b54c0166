import { outcomeOf } from '../../adapters/upstream/classify.ts'
import type { ImageProbe, ProbeProgress, RegistryClient } from '../../adapters/upstream/registry-client.ts'
import { type Digest, isDigest } from '../../base/core/digest.ts'
import type { Clock } from '../../base/core/ports.ts'
import type { Endpoints } from './endpoints.ts'
import type { Evidence } from './evidence.ts'
import type { Grants } from './grants.ts'
import type { ManifestName } from './verdict.ts'

export interface AccessProbesOptions {
  readonly client: Pick<RegistryClient, 'hasResponded'>
  readonly endpoints: Pick<Endpoints, 'probeImage'>
  readonly evidence: Evidence
  readonly grants: Pick<Grants, 'record' | 'isProvisional'>
  readonly clock: Clock
  /** Called with the result of every completed probe. */
  readonly onResult: (registry: string, probe: ImageProbe) => void
}

export interface ProbeRequest {
  /** The digests that the cluster would serve for the name. */
  readonly held: readonly Digest[]
  /** No pull waits for the result, so each host gets as much time as containerd allows. */
  readonly isPatient?: boolean
  /** See `ManifestRequest`. */
  readonly ignoresPause?: boolean
}

/** Whether a host has responded about the image itself. */
export function isDecisive({ result }: ImageProbe): boolean {
  return result !== 'unknown' && result !== 'no-upstream' && result !== 'hosts-unknown'
}

/** Requests images from their registries without credentials, and records the results as evidence. */
export class AccessProbes {
  readonly #options: AccessProbesOptions

  constructor(options: AccessProbesOptions) {
    this.#options = options
  }

  /** Queries the registry, and records its verdicts. Never rejects. */
  async verify(name: ManifestName, request: ProbeRequest): Promise<ImageProbe> {
    const { client, endpoints, evidence, grants, clock, onResult } = this.#options
    const [{ registry }, { held }] = [name, request]
    const startedMs = clock.wallMs()
    const progress: ProbeProgress = { responses: [] }
    const sources = async () => this.#sourcesOf(name, held)
    const probe = await endpoints.probeImage(name, { sources, progress, ...request }).catch(() => undefined)
    if (probe === undefined) return { result: 'inconclusive' }
    if (isDecisive(probe) || client.hasResponded(registry)) evidence.addReached(registry)
    onResult(registry, probe)
    if (!isDecisive(probe)) return probe
    // The host that is failing may be the one that served the image.
    const hasFailure = progress.responses.some((response) => outcomeOf(response) === 'outage')
    const isSpared = (reference: string) => hasFailure && grants.isProvisional({ ...name, reference })
    const withheld = probe.withheld?.filter((reference) => !isSpared(reference)) ?? []
    this.#record(name, held, { ...probe, withheld }, startedMs)
    return probe
  }

  #record(name: ManifestName, held: readonly Digest[], probe: ImageProbe, startedMs: number): void {
    const { evidence, grants, clock } = this.#options
    const { served = [], withheld = [], source, isForbidden } = probe
    const nowMs = clock.wallMs()
    for (const reference of served) {
      const known = evidence.verdict({ ...name, reference })
      // A refusal that arrived while this request was running may be the newer response.
      if (known?.isPublic === false && known.atMs > startedMs && known.atMs <= nowMs) continue
      grants.record({ ...name, reference }, { isPublic: true, isVerified: true, atMs: startedMs, source })
    }
    for (const reference of withheld) {
      const subject = { ...name, reference }
      // A digest that the cluster lacks is arbitrary input, which must not evict evidence.
      if (isDigest(reference) && held.length === 0 && evidence.verdict(subject)?.isPublic !== true) continue
      const refusingSource = probe.result === 'refused' ? source : undefined
      grants.record(subject, {
        isPublic: false,
        isVerified: true,
        atMs: nowMs,
        source: refusingSource,
        isForbidden,
      })
    }
  }

  #sourcesOf(name: ManifestName, held: readonly Digest[]): (string | undefined)[] {
    return held.map((digest) => this.#options.evidence.verdictOfImage({ ...name, digest })?.source)
  }
}
