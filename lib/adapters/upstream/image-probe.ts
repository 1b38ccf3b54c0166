// Finds out from the responses of a registry's hosts whether an image is served without credentials.

import type { Digest } from '../../base/core/digest.ts'
import type { UpstreamHost } from '../../base/core/upstream-host.ts'
import { within } from '../../base/system/within.ts'
import type { AnonymousSession } from './anonymous-session.ts'
import { classify, type Denial, type OutageCause, outcomeOf } from './classify.ts'
import { hasDownloadQuota } from './download-quota.ts'
import { denialOf, diversionIn, type HostResponse, hostId, isRefusal, mirrorOf } from './host-response.ts'
import { type ManifestRequest, requestManifest } from './manifest-request.ts'

/** The most digests of a disputed tag that one probe verifies. */
const maxDisputedDigests = 4
const followUpMs = 1_000

/** A tag or a digest in a repository. */
export interface ManifestName {
  readonly registry: string
  readonly repository: string
  readonly reference: string
  /** For a tag: the builds that the pull can get. The default is every build that the cluster holds under it. */
  readonly builds?: readonly Digest[] | undefined
}

/**
 * What an anonymous request shows about an image:
 *
 * - `given`: a host serves it.
 * - `refused`: a host denies the request, or sends something else in place of the manifest, such as a login page.
 * - `missing`: a host responds 404, and no other is known to have the image.
 * - `inconclusive`: a host serves the request, which proves nothing about the cluster's image. The host is not trusted to resolve
 *   tags, or the cluster's manifest may have come from another host.
 * - `unknown`: an outage, or no host that resolves tags.
 * - `no-upstream`: containerd has no host at all.
 * - `hosts-unknown`: Starling cannot tell which hosts containerd uses, and has contacted none.
 */
export type AnonymousProbeResult =
  'given' | 'refused' | 'missing' | 'inconclusive' | 'unknown' | 'no-upstream' | 'hosts-unknown'

export interface ImageProbe {
  readonly result: AnonymousProbeResult
  /** The tags and digests that the registry has served, and those that it has refused or hidden. */
  readonly served?: readonly string[]
  readonly withheld?: readonly string[]
  /** Identifies the host that has served or refused them. */
  readonly source?: string | undefined
  /** The refusing host, if it is not the registry itself. */
  readonly mirror?: string
  /** The explicit response of the last host about the requested reference. */
  readonly denial?: Denial
  /** An earlier host has refused it. That withdraws an image whose `source` is one of these: that host, or one before it. */
  readonly refusedSources?: readonly string[]
  /** The refusal was a 403. */
  readonly isForbidden?: true
  /** The manifest, after a download. */
  readonly body?: Buffer | undefined
  /** Set for `unknown`. */
  readonly cause?: OutageCause
  readonly problem?: string | undefined
}

/** Updated while a probe runs, for a caller that cannot wait for its end. */
export interface ProbeProgress {
  /** The responses of the hosts that have finished. */
  readonly responses: HostResponse[]
}

export interface ImageProbeOptions extends Pick<ManifestRequest, 'isPatient' | 'ignoresPause'> {
  /** The digests that the cluster would serve for the name. */
  readonly held: readonly Digest[]
  /** Returns the `source` of each held digest. It is called only if one host fails and another responds 404. */
  readonly sources?: () => Promise<readonly (string | undefined)[]>
  readonly progress?: ProbeProgress | undefined
  /** Downloads the manifest, except from Docker Hub. The result shows only whether it is blocked. */
  readonly downloads?: true
  /** Selects the hosts whose responses must not count. They are not contacted. */
  readonly skips?: ((host: UpstreamHost) => boolean) | undefined
}

export interface ProbeRequests {
  readonly session: AnonymousSession
  /** Requests a manifest from each host in turn. */
  resolve(
    hosts: readonly UpstreamHost[],
    request: ManifestRequest,
    isFinal: (response: HostResponse) => boolean,
  ): Promise<HostResponse[]>
  /** Probes another name at its own hosts. */
  probe(name: ManifestName, options: ImageProbeOptions): Promise<ImageProbe>
}

export async function probeHosts(
  requests: ProbeRequests,
  name: ManifestName,
  hosts: readonly UpstreamHost[],
  options: ImageProbeOptions,
): Promise<ImageProbe> {
  const { held, sources, progress, isPatient, ignoresPause, skips } = options
  const { repository, reference } = name
  if (options.downloads) {
    if (hasDownloadQuota(name.registry, hosts)) return { result: 'given' }
    const download = { method: 'GET', keepsBody: true, isBackground: true } as const
    const request = { repository, reference, isPatient, ignoresPause, ...download }
    return downloadResult(await requests.resolve(hosts, request, ({ status }) => status === 200))
  }
  const responses = await requests.resolve(
    hosts,
    { repository, reference, isPatient, ignoresPause },
    (response) => {
      progress?.responses.push(response)
      return response.status === 200
    },
  )
  const outcomes = responses.map(outcomeOf)
  const known = outcomes.includes('missing') && outcomes.includes('outage') ? ((await sources?.()) ?? []) : []
  // Hosts that differ only in their scheme share an ID, and the source's own 404 is a refusal.
  const lacking = responses.filter((one) => outcomeOf(one) === 'missing').map(({ host }) => hostId(host))
  const isSource = (id: string) =>
    known.length > 0 && known.every((one) => one === id) && !lacking.includes(id)
  const found = classify(responses, ({ host }) => isSource(hostId(host)))
  const denial = denialIn(responses, hosts)
  if (found.outcome === 'outage')
    return {
      ...denial,
      result: 'unknown',
      cause: found.cause,
      problem: diversionIn(responses) ?? found.by?.problem,
    }
  const { outcome, by } = found
  const source = hostId(by.host)
  const names = [...new Set([reference, ...held])]
  if (outcome === 'refused')
    return {
      ...denial,
      result: outcome,
      withheld: names,
      source,
      ...mirrorOf(responses.findLast(isRefusal)),
      ...(by.status === 403 && { isForbidden: true }),
    }
  // A manifest that the tag does not resolve to needs its own request.
  const others = held.filter((digest) => digest !== reference && digest !== by.digest)
  if (outcome === 'missing') {
    // Other tags may still name the manifest. The wait is short, so that it cannot turn this 404 into a timeout.
    const checks = others
      .slice(0, maxDisputedDigests)
      .map((digest) => requests.probe({ ...name, reference: digest }, { held: [], isPatient, skips }))
    const probes = await (isPatient ? Promise.all(checks) : within(followUpMs, Promise.all(checks))).catch(
      () => [],
    )
    const served = probes.flatMap((probe) => probe.served ?? [])
    return {
      ...denial,
      result: outcome,
      served,
      withheld: names.filter((one) => !served.includes(one)),
      source: probes[0]?.source,
    }
  }
  if (by.host.isPullOnly) {
    // Such a mirror may serve private images to any client, so only the hosts that resolve tags can show that this one is public.
    const trusted = hosts.filter(({ isPullOnly }) => isPullOnly !== true)
    const probe = await probeHosts(requests, name, trusted, { ...options, progress: undefined })
    return probe.result === 'given' ? probe : { result: 'inconclusive' }
  }
  if (others.length > maxDisputedDigests) return { result: 'inconclusive' }
  const request = (digest: Digest) =>
    requestManifest(requests.session, by.host, { repository, reference: digest, isPatient })
  const results = (await Promise.all(others.map(request))).map(outcomeOf)
  const {
    served = [],
    refused = [],
    missing = [],
    outage,
  } = Object.groupBy(others, (_, index) => results[index] ?? 'outage')
  const evidence = { served: [reference, by.digest ?? reference, ...served], source }
  // The tag was pushed again, unless the cluster's manifest came from a private repository of the same name on another host.
  const withheld = outcomes.includes('refused') ? [...refused, ...missing] : refused
  if (withheld.length > 0) return { ...evidence, result: 'refused', withheld }
  if (missing.length > 0 && by.isRenamed) return { result: 'missing', withheld: missing }
  const isUncertain = outage !== undefined || (missing.length > 0 && hosts.length > 1)
  return { ...evidence, result: isUncertain ? 'inconclusive' : 'given' }
}

/** A cache in front of an image's source may refuse every anonymous client, which shows nothing about the image. */
function denialIn(
  responses: readonly HostResponse[],
  hosts: readonly UpstreamHost[],
): Pick<ImageProbe, 'denial' | 'refusedSources'> {
  const [denial, refusal] = [denialOf(responses), responses.findLast(({ isDenied }) => isDenied)]
  if (denial === 'blocked' || refusal === undefined) return { ...(denial && { denial }) }
  const ids = hosts.map(hostId)
  const refusedSources = ids.slice(0, ids.lastIndexOf(hostId(refusal.host)) + 1)
  return refusedSources.length === ids.length
    ? { denial: 'refused' }
    : { ...(denial && { denial }), refusedSources }
}

/** A registry may lack some platforms of an index, so only a block or an outage keeps the image from counting as served. */
function downloadResult(responses: readonly HostResponse[]): ImageProbe {
  if (denialOf(responses) === 'blocked') return { result: 'refused', denial: 'blocked' }
  return {
    result: classify(responses).outcome === 'outage' ? 'unknown' : 'given',
    body: responses.at(-1)?.body,
  }
}
