import { classify, outcomeOf } from '../../adapters/upstream/classify.ts'
import { hostId } from '../../adapters/upstream/host-response.ts'
import type { ImageProbe, ProbeProgress, RegistryClient } from '../../adapters/upstream/registry-client.ts'
import { probeWaitMs } from '../../adapters/upstream/upstream-reach.ts'
import { type Digest, isDigest } from '../../base/core/digest.ts'
import { createLru } from '../../base/core/lru.ts'
import type { Clock } from '../../base/core/ports.ts'
import { upTo, within } from '../../base/system/within.ts'
import type { Endpoints } from './endpoints.ts'
import type { Evidence } from './evidence.ts'
import type { Grants } from './grants.ts'
import { keyOf, type ManifestName } from './verdict.ts'

const maxProbes = 1_024
/** How long a success is used before the registry is queried again. Any other result may be followed by an outage at any time. */
const validMs = 60_000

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
  /** Resolves when the holders' evidence, which names the image's source, has been adopted. */
  readonly learning?: Promise<unknown>
  /** No pull waits for the result, so each host gets as much time as containerd allows. */
  readonly isPatient?: boolean
}

/** Whether a host has responded about the image itself. */
export function isDecisive({ result }: ImageProbe): boolean {
  return result !== 'unknown' && result !== 'no-upstream' && result !== 'hosts-unknown'
}

/** Requests images from their registries without credentials, and records the results as evidence. */
export class AccessProbes {
  readonly #options: AccessProbesOptions
  readonly #served = createLru<string, { probe: ImageProbe; untilMs: number }>(maxProbes)
  readonly #running = new Map<string, Promise<ImageProbe>>()

  constructor(options: AccessProbesOptions) {
    this.#options = options
  }

  /** Returns a recent success, or waits up to `probeWaitMs` for a new one. Never rejects. */
  async probe(name: ManifestName, request: ProbeRequest): Promise<ImageProbe> {
    const { evidence, client, clock } = this.#options
    const { registry } = name
    const key = `${keyOf(name)} ${request.held}`
    const cached = this.#served.get(key)
    if (cached !== undefined && clock.monotonicMs() < cached.untilMs) return cached.probe
    const running = this.#running.get(key)
    if (running !== undefined) return running
    const progress = { responses: [] }
    const finished = this.verify(name, request, progress).finally(() => this.#running.delete(key))
    // On a slow link the probe outlasts this pull's wait, and its verdict serves the next one.
    const limited = within(probeWaitMs, finished).catch(() =>
      interimResult(progress, this.#sourcesOf(name, request.held)),
    )
    this.#running.set(key, limited)
    const probe = await limited
    if (isDecisive(probe)) return probe
    if (client.hasResponded(registry)) evidence.addReached(registry)
    return probe
  }

  /** Queries the registry regardless of cached results, and records its verdicts. Never rejects. */
  async verify(
    name: ManifestName,
    { held, learning, isPatient }: ProbeRequest,
    progress: ProbeProgress = { responses: [] },
  ): Promise<ImageProbe> {
    const { client, endpoints, evidence, grants, clock, onResult } = this.#options
    const { registry } = name
    const startedMs = clock.wallMs()
    const sources = async () => {
      // Half of the wait, so that an unresponsive holder cannot turn a 404 into a timeout.
      await upTo(probeWaitMs / 2, Promise.resolve(learning))
      return this.#sourcesOf(name, held)
    }
    const probe = await endpoints
      .probeImage(name, { held, sources, progress, isPatient })
      .catch(() => undefined)
    if (probe === undefined) return { result: 'inconclusive' }
    if (isDecisive(probe) || client.hasResponded(registry)) evidence.addReached(registry)
    onResult(registry, probe)
    if (!isDecisive(probe)) return probe
    const entry = probe.result === 'given' ? { probe, untilMs: clock.monotonicMs() + validMs } : undefined
    this.#served.set(`${keyOf(name)} ${held}`, entry)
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

/** The result of a probe that is still waiting for a host. That host does not turn an earlier host's refusal into an outage. */
function interimResult({ responses }: ProbeProgress, sources: readonly (string | undefined)[]): ImageProbe {
  const relevant = responses.filter(
    (response) =>
      outcomeOf(response) !== 'missing' ||
      sources.some((id) => id === undefined || id === hostId(response.host)),
  )
  const found = classify(relevant)
  if (found.outcome !== 'outage') return { result: 'inconclusive' }
  return { result: 'unknown', cause: found.cause }
}
