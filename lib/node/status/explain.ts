import type { ExplainView } from '../../base/core/activity-view.ts'
import { advice } from '../../base/core/advice.ts'
import { isMirrored } from '../../base/core/cluster.ts'
import type { Digest } from '../../base/core/digest.ts'
import { diversionFix } from '../../base/core/diversion.ts'
import type { BlobName, RequestReport } from '../../base/core/lookup.ts'
import type { WhereView } from '../../base/core/ops-view.ts'
import { isReachable, type Member } from '../../base/core/peer.ts'
import { formatReference, type Reference, tryParseReference } from '../../base/core/reference.ts'
import { someOf } from '../../base/core/some-of.ts'
import type { SpreadsView } from '../../base/core/spread.ts'
import type { PullRecord, TrackedRequest } from '../../mirror/activity/pull-record.ts'
import type { Transfers } from '../../mirror/activity/transfers.ts'
import type { TagResolution } from '../../mirror/admission/tag-facts.ts'
import type { PeerNetwork } from '../../mirror/wiring/peer-network-parts.ts'
import { holdingRegistry, servableBuild } from '../../mirror/wiring/servable-build.ts'
import { adjustForConfigPath } from './config-path.ts'
import { withBasis } from './explain-basis.ts'
import { fallbackStep, recheckOutage } from './explain-fallback.ts'
import { leaderStep } from './explain-flights.ts'
import { explainHosts } from './explain-hosts.ts'
import { conclude } from './explain-outcome.ts'
import { type AccessFindings, type ExplainedPull, explainPrivate } from './explain-private.ts'
import { type Step, stepsOf } from './explain-step.ts'
import { beginCurrentTag, explainCurrentTag, explainRule, explainTag } from './explain-tag.ts'
import { explainUpstream } from './explain-upstream.ts'
import type { StatusSources } from './status-sources.ts'

const maxHolders = 100
const maxLast = 50

export interface ExplainSources extends StatusSources {
  readonly transfers: Transfers
  readonly where: (query: string) => WhereView
  /** The pre-pulls that are running on this node. */
  readonly fetching: () => SpreadsView['fetching']
}

/**
 * Explains each step that a pull on this node would take now.
 * @throws StarlingError DIGEST_INVALID, REFERENCE_INVALID
 */
export async function explainView(query: string, sources: ExplainSources): Promise<ExplainView> {
  const network = sources.mirror.network()
  const settings = sources.settings.current()
  const reference = tryParseReference(query)
  const held = await locate(query, reference, sources)
  const registry = reference?.registry ?? held.holders[0]?.registry
  const hosts =
    registry === undefined
      ? undefined
      : await adjustForConfigPath(await explainHosts(settings.config, registry), sources.containerd, registry)
  if (reference !== undefined) await recheckOutage(reference, sources)
  const resolution = reference && beginCurrentTag(reference, sources)
  const pull = {
    isAlone: hosts?.next.length === 0,
    isHeld: held.holders.length > 0,
    held: held.digest,
    builds: await resolution?.builds,
  }
  const { rule, authorization, outage, current } = reference
    ? await ruleAndTag(reference, pull, resolution, sources)
    : {}
  const isOpenTag = reference !== undefined && reference.digest === undefined && rule?.code !== 'private'
  const found =
    reference === undefined || current?.digest === undefined || current.digest === held.digest
      ? held
      : sources.where(formatReference({ ...reference, digest: current.digest }))
  const digest = found.digest as Digest | null
  const fallback =
    hosts && registry !== undefined ? fallbackStep(hosts, registry, sources, outage) : undefined
  const limit = fallback?.code === 'rate-limited' ? sources.upstream.limitOf(registry ?? '') : undefined
  const hasFallback = fallback?.code === 'available' || limit?.isDownloadsOnly === true
  const isLocated = network !== undefined && registry !== undefined && digest !== null
  const isShared = isLocated && isMirrored(settings.mirrors, registry)
  const { content = [], obstacle } = isLocated
    ? await contentOf({ registry, repository: reference?.repository ?? 'unknown', digest }, network, isShared)
    : {}
  const isComplete = content.every((part) => part.here || part.holdersCount > 0)
  const wanted = (content.find((part) => !part.here)?.digest ?? digest) as Digest
  const { rule: ruleWithBasis, ...basis } = await withBasis(rule, reference, digest, sources)
  const steps = [
    // No hosts.toml is expected for a registry that is not mirrored.
    rule?.code === 'not-mirrored' && !hosts?.asksMirror ? undefined : hosts?.step,
    ruleWithBasis,
    isOpenTag ? (current?.step ?? explainTag(reference, found, sources, isComplete)) : undefined,
    content.length > 0 ? contentStep(content) : undefined,
    ...orderedSteps(reference, digest, sources.fetching()),
    isLocated
      ? orderStep(isShared ? holdingRegistry(registry, wanted, network) : registry, wanted, network)
      : undefined,
    leaderStep(network?.flights.views() ?? []),
    fallback,
  ].filter((step) => step !== undefined)
  const asksMirror = hosts?.asksMirror !== false
  const { outcome, verdict, fix } = conclude({
    reference,
    found,
    steps,
    content,
    obstacle,
    asksMirror,
    authorization,
    limit,
  })
  const last = lastOf(reference, digest, content, sources)
  const view = {
    query,
    digest,
    code: found.code,
    outcome,
    verdict,
    ...(fix && { fix }),
    ...basis,
    steps,
    content,
    last,
  }
  if (reference === undefined || outcome === 'cluster' || !hasFallback || !asksMirror) return view
  // The verdict already contains the registry's response.
  const isAnswered = ['diverted', 'namespaces', 'any-pod'].includes(authorization?.response ?? '')
  if (outcome === 'fails' || outcome === 'bypassed' || isAnswered) return view
  const refusal = await explainUpstream(reference, sources, sources.transfers.recent())
  if (refusal === undefined) return view
  const { step, ...advice } = refusal
  const needsCredentials = step.code === 'credentials-required'
  return {
    ...view,
    ...(!(needsCredentials && outcome === 'credentials-required') && advice),
    // A diversion explains a pod's wait better than its secret or an outage.
    ...(authorization?.response === 'waiting' && fix && !diversionFix(step.text) && { fix }),
    outcome: needsCredentials ? 'credentials-required' : outcome,
    steps: [...steps, step],
  }
}

/** Finds the holders of the digest that the mirror would serve. For a disputed tag, that may be the majority's. */
async function locate(query: string, reference: Reference | undefined, sources: ExplainSources) {
  if (reference === undefined || reference.digest !== undefined) return sources.where(query)
  const name = { ...reference, tag: reference.tag ?? 'latest' }
  const build = await sources.mirror.network()?.tags.builds.choose(name)
  const found = sources.where(query)
  const digest = found.code === 'disputed' ? build?.digest : undefined
  return digest === undefined ? found : sources.where(formatReference({ ...reference, digest }))
}

/** The check of a tag can show that its image is no longer public. A pull then meets the rules for private images at the second entry. */
async function ruleAndTag(
  reference: Reference,
  pull: ExplainedPull,
  resolution: TagResolution | undefined,
  sources: ExplainSources,
): Promise<
  Awaited<ReturnType<typeof ruleStep>> & { current?: Awaited<ReturnType<typeof explainCurrentTag>> }
> {
  const first = await ruleStep(reference, pull, sources)
  if (resolution === undefined || ['private', 'excluded', 'not-mirrored'].includes(first.rule?.code ?? ''))
    return first
  const current = await explainCurrentTag(reference, resolution, sources)
  const images = sources.mirror.network()?.imageAccess.images
  const isWithdrawn = pull.builds?.some((digest) => images?.withdrawalOf({ ...reference, digest }))
  const second = isWithdrawn ? await ruleStep(reference, pull, sources) : first
  return second.rule?.code === 'private' ? second : { ...second, current }
}

/** Authorization comes first, because the mirror declines a private image whatever the other rules specify. */
async function ruleStep(
  reference: Reference,
  pull: ExplainedPull,
  sources: ExplainSources,
): Promise<{ rule?: Step } & AccessFindings> {
  const rule = explainRule(reference, sources.settings.current())
  if (rule.code === 'not-mirrored') return { rule }
  const explained = await explainPrivate(reference, pull, sources)
  if (explained === undefined) return { rule }
  const { authorization, outage, ...access } = explained
  if (rule.code !== 'excluded') return { rule: access, authorization, outage }
  return {
    rule: access.code === 'private' ? { ...access, text: `${access.text}; ${rule.text}` } : rule,
    authorization,
    outage,
  }
}

/** Lists the parts of an image with their holders, except those in quarantine. */
async function contentOf(image: BlobName, network: PeerNetwork, isMirrored: boolean) {
  const { catalog, membership, quarantine } = network
  const { parts, obstacle } = await servableBuild(image, network, { isMirrored })
  const content: ExplainView['content'] = parts.flatMap(({ registry, isEmbedded, ...part }) => {
    const { peers, holders } = catalog.findHolders(registry, part.digest, maxHolders)
    const usable = peers.filter((peerId) => !quarantine.has(peerId))
    const here = catalog.hasLocal(registry, part.digest)
    // An embedded part comes with its parent, so it needs no holder.
    if (isEmbedded && !here && usable.length === 0) return []
    const names = usable.map((peerId) => membership.get(peerId)?.record.name ?? peerId).sort()
    return { ...part, here, holders: names, holdersCount: holders - (peers.length - usable.length) }
  })
  return { content, obstacle }
}

function contentStep(content: ExplainView['content']): Step {
  const stepOf = stepsOf('content')
  const here = content.filter((part) => part.here).length
  const others = content.filter((part) => !part.here && part.holdersCount > 0).length
  const nowhere = content.length - here - others
  const locations = [
    ...(here > 0 ? [`${here} here`] : []),
    ...(others > 0 ? [`${others} on other nodes`] : []),
    ...(nowhere > 0 ? [`${nowhere} on no live node`] : []),
  ]
  const parts = content.length === 1 ? '1 part' : `${content.length} parts`
  const text = `${parts}: ${locations.join(', ')}`
  return nowhere > 0 ? stepOf('warning', 'incomplete', text) : stepOf('good', 'complete', text)
}

/** Describes the running or failed pre-pulls of the image. */
function orderedSteps(
  reference: Reference | undefined,
  digest: string | null,
  fetching: SpreadsView['fetching'],
): Step[] {
  const stepOf = stepsOf('content')
  const name = reference && formatReference({ ...reference, digest: undefined })
  return fetching.flatMap(({ by, images }): Step[] => {
    const image = images.find((one) => one.name === name || (digest !== null && one.digest === digest))
    if (image === undefined || image.state === 'done') return []
    const { state, bytes, sizeBytes = 0, reason } = image
    if (state === 'failed')
      return [stepOf('warning', 'pre-pull-failed', `the pre-pull ordered by ${by} failed: ${reason}`)]
    const share = sizeBytes === 0 ? '' : `: ${Math.floor((100 * bytes) / sizeBytes)}% complete`
    return [stepOf('good', 'pre-pull-running', `a pre-pull ordered by ${by} is running${share}`)]
  })
}

/** Explains the ranking of holders (see lib/mirror/routing/ranking). */
function orderStep(registry: string, digest: Digest, network: PeerNetwork): Step {
  const stepOf = stepsOf('order')
  const { catalog, membership, quarantine } = network
  if (catalog.hasLocal(registry, digest)) {
    return stepOf('good', 'local', 'this node serves it from its own store')
  }
  const holders = catalog
    .findHolders(registry, digest, maxHolders)
    .peers.flatMap((peerId) => membership.get(peerId) ?? [])
  const usable = holders.filter(
    ({ record, state }) => isReachable(state) && record.registryPort !== 0 && !quarantine.has(record.peerId),
  )
  const [first, ...others] = network.order(usable)
  if (first === undefined) {
    const why =
      holders.length === 0
        ? 'no other live node has it'
        : `its holders are unavailable; see ${advice.command('status')}`
    const code = holders.length === 0 ? 'no-holder' : 'holders-unusable'
    return { step: 'order', state: 'warning', code, text: `no peer can serve it: ${why}` }
  }
  const then =
    others.length === 0
      ? ''
      : `; then ${someOf(
          others.map(({ record }) => record.name),
          3,
        )}`
  const text = `${first.record.name} is tried first, ${whyFirst(first, usable, membership.self())}${then}`
  const avoided = usable.flatMap(({ record }) => {
    const { until, reason } = network.avoidedOf(record.peerId) ?? {}
    return until === undefined ? [] : `${record.name} is avoided until ${until}: ${reason}`
  })
  const state = avoided.length === usable.length ? 'warning' : 'good'
  const isOutranked = ({ record }: Member) => {
    const cause = network.avoidedOf(record.peerId)?.cause
    return cause === 'slower-than-registry' || cause === 'unresponsive'
  }
  const code = usable.every(isOutranked) ? 'holders-avoided' : 'peer'
  return stepOf(state, code, [text, ...avoided.slice(0, 3)].join('; '))
}

function whyFirst({ record }: Member, usable: readonly Member[], self: Member): string {
  if (usable.length === 1) return 'the only holder'
  const { zone } = self.record
  const inZone = usable.filter((member) => member.record.zone === zone).length
  const isNear = record.zone === zone
  if (inZone === usable.length || !isNear) return `the least busy of ${usable.length} holders`
  return inZone === 1 ? `the only one in the same zone, ${zone}` : `in the same zone, ${zone}`
}

function lastOf(
  reference: Reference | undefined,
  digest: string | null,
  content: ExplainView['content'],
  { transfers, settings }: ExplainSources,
): ExplainView['last'] {
  const wanted = new Set([...content.map((part) => part.digest), ...(digest === null ? [] : [digest])])
  const originals = reference && settings.current().tagRules?.(reference.registry).originals
  const isOfImage = ({ registry, repository }: PullRecord): boolean =>
    reference !== undefined &&
    registry === reference.registry &&
    (repository === reference.repository || originals?.(repository, [reference.repository]).length === 1)
  const tag = reference?.digest === undefined ? (reference?.tag ?? 'latest') : undefined
  // If the image's digests are unknown, all requests of its tag's pulls are listed.
  const matches = ({ content: part }: RequestReport, { pull }: TrackedRequest) =>
    wanted.has(part?.target ?? '') ||
    (pull !== undefined &&
      pull.tag === tag &&
      isOfImage(pull) &&
      (part?.target === tag || content.length === 0))
  return transfers
    .recent(matches)
    .sort((a, b) => Date.parse(b.startedAt) - Date.parse(a.startedAt))
    .slice(0, maxLast)
}
