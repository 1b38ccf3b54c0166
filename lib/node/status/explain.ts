import type { Transfers } from '../../activity/transfers.ts'
import type { ExplainView } from '../../core/activity-view.ts'
import type { Digest } from '../../core/digest.ts'
import type { WhereView } from '../../core/ops-view.ts'
import { isReachable, type Member } from '../../core/peer.ts'
import { formatReference, type Reference, tryParseReference } from '../../core/reference.ts'
import { someOf } from '../../core/some-of.ts'
import type { SpreadsView } from '../../core/spread.ts'
import { hostPlatform } from '../../import/platform.ts'
import { enforcesRules } from '../../routing/other-registries.ts'
import { type ImagePart, imageParts } from '../image-parts.ts'
import type { PeerNetwork } from '../peer-network-parts.ts'
import { adjustForConfigPath } from './config-path.ts'
import { type ExplainedHosts, explainHosts } from './explain-hosts.ts'
import { explainPrivate } from './explain-private.ts'
import { explainRule, explainTag } from './explain-tag.ts'
import { explainUpstream } from './explain-upstream.ts'
import type { StatusSources } from './status-sources.ts'

type Step = ExplainView['steps'][number]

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
  const reference = tryParseReference(query)
  if (reference !== undefined && reference.digest === undefined)
    await network?.machineTags.find({ ...reference, tag: reference.tag ?? 'latest' })
  const found = sources.where(query)
  const registry = reference?.registry ?? found.holders[0]?.registry
  const { config } = sources.settings.current()
  const hosts =
    registry === undefined
      ? undefined
      : await adjustForConfigPath(await explainHosts(config, registry), sources.containerd, registry)
  const steps: Step[] = hosts === undefined ? [] : [hosts.step]
  const rule = reference && explainRule(reference, sources.settings.current())
  const privateStep =
    rule?.state === 'good' && reference !== undefined
      ? await explainPrivate(reference, hosts?.next.length === 0, sources)
      : undefined
  if (rule !== undefined) steps.push(privateStep ?? rule)
  const { digest } = found
  const parts =
    network === undefined || registry === undefined || digest === null
      ? []
      : await imageParts(digest as Digest, hostPlatform(), (part) =>
          network.manifests.read({
            registry,
            repository: reference?.repository ?? 'unknown',
            digest: part,
          }),
        )
  const content =
    network === undefined || registry === undefined ? [] : contentOf(parts, registry, network, sources)
  const isComplete = content.every((part) => part.here || part.holdersCount > 0)
  const tag =
    reference?.digest === undefined && reference !== undefined && privateStep === undefined
      ? explainTag(reference, found, sources, isComplete)
      : undefined
  if (tag !== undefined) steps.push(tag)
  if (content.length > 0) steps.push(contentStep(content))
  steps.push(...orderedSteps(reference, digest, sources.fetching()))
  if (network !== undefined && registry !== undefined && digest !== null) {
    const wanted = content.find((part) => !part.here)?.digest ?? digest
    steps.push(orderStep(registry, wanted as Digest, network))
  }
  if (hosts !== undefined && registry !== undefined) steps.push(fallbackStep(hosts, registry, sources))
  const fallback = steps.at(-1)
  const isHeld = (found.code === 'here' || found.code === 'peers') && isComplete
  // Peers serve the content of `latest`, but only the registry resolves it.
  const isWhole = isHeld && (reference === undefined || !needsRegistryForTag(reference, network))
  const verdict =
    privateStep?.state === 'bad'
      ? `a pull here fails: ${privateStep.text}`
      : isWhole || fallback?.step !== 'fallback' || fallback.state === 'good'
        ? verdictOf(found, hosts, tag)
        : `a pull here fails: ${isHeld ? 'peers do not resolve the tag' : 'the cluster lacks parts of the image'}, and ${fallback.text}`
  const upstreamProblem =
    reference === undefined || isWhole || fallback?.state !== 'good' || hosts?.asksMirror !== true
      ? undefined
      : await explainUpstream(reference, sources.settings.current(), sources.transfers.recent())
  if (upstreamProblem !== undefined) steps.push({ step: 'fallback', state: 'warning', text: upstreamProblem })
  return {
    query,
    digest,
    code: found.code,
    verdict: upstreamProblem === undefined ? verdict : `${verdict}; ${upstreamProblem}`,
    steps,
    content,
    last: lastOf(reference, digest, content, sources),
  }
}

function needsRegistryForTag(
  { registry, repository, tag = 'latest', digest }: Reference,
  network: PeerNetwork | undefined,
) {
  return digest === undefined && network?.catalog.findTag(registry, repository, tag).state === 'unknown'
}

/** A step that bypasses the mirror takes precedence over the list of holders. */
function verdictOf(found: WhereView, hosts: ExplainedHosts | undefined, tag: Step | undefined): string {
  if (hosts !== undefined && !hosts.asksMirror)
    return `containerd does not use this mirror: ${hosts.step.text}`
  if (found.code === 'nobody' && tag !== undefined && tag.state !== 'good') return tag.text
  return found.verdict
}

function contentOf(
  parts: readonly ImagePart[],
  registry: string,
  network: PeerNetwork,
  { settings }: ExplainSources,
): ExplainView['content'] {
  const { catalog, membership } = network
  // Only a holder knows whether it shares content of a registry that has private images.
  const others = catalog
    .registries()
    .filter((name) => name !== registry && !settings.current().privateRule?.(name))
  const elsewhere = (digest: Digest) => {
    const all = others.flatMap((name) => catalog.findHolders(name, digest, maxHolders).peers)
    const peers = [...new Set(all)].filter((peerId) => enforcesRules(peerId, false, membership))
    return { peers, holders: peers.length }
  }
  return parts.map((part) => {
    const own = catalog.findHolders(registry, part.digest, maxHolders)
    const { peers, holders } = own.holders > 0 ? own : elsewhere(part.digest)
    return {
      ...part,
      here: catalog.hasLocal(registry, part.digest),
      holders: peers.map((peerId) => membership.get(peerId)?.record.name ?? peerId).sort(),
      holdersCount: holders,
    }
  })
}

function contentStep(content: ExplainView['content']): Step {
  const here = content.filter((part) => part.here).length
  const others = content.filter((part) => !part.here && part.holdersCount > 0).length
  const nowhere = content.length - here - others
  const told = [
    ...(here > 0 ? [`${here} here`] : []),
    ...(others > 0 ? [`${others} on other nodes`] : []),
    ...(nowhere > 0 ? [`${nowhere} on no live node`] : []),
  ]
  const parts = content.length === 1 ? '1 part' : `${content.length} parts`
  return { step: 'content', state: nowhere > 0 ? 'warning' : 'good', text: `${parts}: ${told.join(', ')}` }
}

/** Describes the running or failed pre-pulls of the image. */
function orderedSteps(
  reference: Reference | undefined,
  digest: string | null,
  fetching: SpreadsView['fetching'],
): Step[] {
  const name = reference && formatReference({ ...reference, digest: undefined })
  return fetching.flatMap(({ by, images }): Step[] => {
    const image = images.find((one) => one.name === name || (digest !== null && one.digest === digest))
    if (image === undefined || image.state === 'done') return []
    const { state, bytes, sizeBytes = 0, reason } = image
    if (state === 'failed')
      return [{ step: 'content', state: 'warning', text: `the pre-pull ordered by ${by} failed: ${reason}` }]
    const share = sizeBytes === 0 ? '' : `: ${Math.floor((100 * bytes) / sizeBytes)}% complete`
    return [{ step: 'content', state: 'good', text: `a pre-pull ordered by ${by} is running${share}` }]
  })
}

/** Explains the ranking of holders (see lib/routing/ranking). */
function orderStep(registry: string, digest: Digest, network: PeerNetwork): Step {
  const { catalog, membership, quarantine } = network
  if (catalog.hasLocal(registry, digest)) {
    return {
      step: 'order',
      state: 'good',
      text: 'this node serves it from its own store',
    }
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
      holders.length === 0 ? 'no other live node has it' : 'its holders are unavailable; see starling status'
    return { step: 'order', state: 'warning', text: `no peer can serve it: ${why}` }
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
  return { step: 'order', state, text: [text, ...avoided.slice(0, 3)].join('; ') }
}

function whyFirst({ record }: Member, usable: readonly Member[], self: Member): string {
  if (usable.length === 1) return 'the only holder'
  const { zone } = self.record
  const inZone = usable.filter((member) => member.record.zone === zone).length
  const isNear = record.zone === zone
  if (inZone === usable.length || !isNear) return `the least busy of ${usable.length} holders`
  return inZone === 1 ? `the only one in the same zone, ${zone}` : `in the same zone, ${zone}`
}

function fallbackStep(hosts: ExplainedHosts, registry: string, sources: StatusSources): Step {
  const { upstream, settings } = sources
  const step = 'fallback'
  if (hosts.next.length === 0) {
    const why = settings.current().config.disableDefaultRegistryEndpoint
      ? `: disable-default-registry-endpoint is on, and ${registry} has neither an endpoint nor an entry under configs`
      : ''
    return { step, state: 'warning', text: `containerd has no fallback${why}` }
  }
  const next = hosts.next.join(', then ')
  const down = upstream.unreachable().find((known) => known.registry === registry)
  if (down !== undefined) {
    return {
      step,
      state: 'bad',
      text: `the rest would come from ${next}, which cannot be reached now: ${down.problem}`,
    }
  }
  return { step, state: 'good', text: `anything that the mirror cannot serve comes from ${next}` }
}

function lastOf(
  reference: Reference | undefined,
  digest: string | null,
  content: ExplainView['content'],
  { transfers, settings }: ExplainSources,
): ExplainView['last'] {
  const wanted = new Set([...content.map((part) => part.digest), ...(digest === null ? [] : [digest])])
  const originals = reference && settings.current().tagRules?.(reference.registry).originals
  const isOfImage = (registry: string | null, repository: string): boolean =>
    reference !== undefined &&
    registry === reference.registry &&
    (repository === reference.repository || originals?.(repository, [reference.repository]).length === 1)
  const tag = reference?.digest === undefined ? (reference?.tag ?? 'latest') : undefined
  /** If the image's digests are unknown, the requests that followed its tag are attributed to it. */
  let askedTag: string | undefined
  return transfers
    .recent()
    .toSorted((a, b) => (a.startedAt < b.startedAt ? -1 : 1))
    .filter(({ registry, repository, target }) => {
      const isOwn = isOfImage(registry, repository)
      if (isOwn && !target.includes(':')) askedTag = target
      if (wanted.has(target)) return true
      return isOwn && askedTag === tag && (target === tag || content.length === 0)
    })
    .toReversed()
    .slice(0, maxLast)
}
