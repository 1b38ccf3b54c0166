import { obstructionAdvice } from '../../adapters/upstream/obstruction-advice.ts'
import { findLikelyTypo, hashPrivate } from '../../base/config/private-names.ts'
import { unrestrictedAccess } from '../../base/core/access-policy.ts'
import type { UpstreamView } from '../../base/core/activity-view.ts'
import { advice } from '../../base/core/advice.ts'
import { type CatalogService, isMirrored, type MirrorSet } from '../../base/core/cluster.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import { isReachable, type Member } from '../../base/core/peer.ts'
import { type PrivateProblem, privateProblemCodes } from '../../base/core/private-problem.ts'
import { type Problem, problem } from '../../base/core/problems.ts'
import { withoutProxyHint } from '../../base/core/proxy-hint.ts'
import { someOf } from '../../base/core/some-of.ts'
import type { ImageAccessService } from '../../mirror/access/service.ts'

interface PrivateSettings {
  readonly config: NodeConfig
  readonly mirrors: MirrorSet
}

interface Network {
  readonly membership: { members(): readonly Member[] }
  readonly catalog: Pick<CatalogService, 'registries' | 'repositories'>
  readonly imageAccess: Pick<ImageAccessService, 'unverified' | 'neverResponded'>
}

interface Misconfiguration extends Pick<PrivateProblem, 'reason'> {
  readonly problem: Problem
}

const found = (reason: PrivateProblem['reason'], finding: string, fix?: string): Misconfiguration => ({
  reason,
  problem: problem(privateProblemCodes[reason], finding, fix),
})

/** Lists the misconfigurations that expose private images or keep Starling from classifying images. */
export function privateProblems(
  { config, mirrors }: PrivateSettings,
  network: Network | undefined,
  upstreams: readonly UpstreamView[] = [],
): Misconfiguration[] {
  if (network === undefined) return []
  const { mode, listed: entries } = config.access
  const problems = settingMismatch(network.membership.members())
  const add = (reason: PrivateProblem['reason'], detail: string | undefined) => {
    if (detail !== undefined) problems.push(found(reason, detail))
  }
  for (const entry of entries) add('unmatched-entry', entryProblem(entry, entries, mirrors, network))
  if (mode !== 'list') problems.push(...unverifiedProblems(network.imageAccess.unverified(), upstreams))
  return problems
}

type Unverified = ReturnType<ImageAccessService['unverified']>

/** No setting of Starling helps with a registry that is down for containerd too. */
function unverifiedProblems(unverified: Unverified, upstreams: readonly UpstreamView[]): Misconfiguration[] {
  const { down = [], others = [] } = Object.groupBy(unverified, ({ registry }) => {
    const isDown = upstreams.some((view) => view.registry === registry && view.failsForContainerd)
    return isDown ? 'down' : 'others'
  })
  const inOutage = down.map(({ registry, isAirGapped }) => {
    const finding = `cannot determine which images of ${registry} are public while it is down`
    const { reason, problem } = found(
      'unverified-registry',
      finding,
      isAirGapped ? airGapFix(registry) : 'wait for the registry',
    )
    return { reason, problem: { ...problem, registry } }
  })
  return [...obstructedProblems(others, upstreams), ...inOutage]
}

const airGapFix = (registry: string) =>
  `in an air gap, ${advice.publish(registry)}, which makes all its images public to every pod`

function obstructedProblems(unverified: Unverified, upstreams: readonly UpstreamView[]): Misconfiguration[] {
  const [example] = unverified
  if (example === undefined) return []
  const names = someOf(unverified.map(({ registry }) => registry))
  const cause = example.problem === undefined ? '' : ` (${withoutProxyHint(example.problem)})`
  const finding = `cannot determine which images of ${names} are public${cause}, so pulls of them need the registry`
  const fix = obstructionAdvice(example.problem)
  // The finding outlasts an outage by up to a minute, and no proxy helps with a registry that responds to Starling.
  const responds = ({ registry }: Unverified[number]) =>
    upstreams.some((view) => view.registry === registry && view.state === 'up')
  if (fix === obstructionAdvice() && unverified.every(responds))
    return [
      found('unverified-registry', finding, 'wait for the next attempt, because the registry responds now'),
    ]
  const otherwise = example.isAirGapped ? `; ${airGapFix(example.registry)}` : ''
  return [found('unverified-registry', finding, `unless this is an outage, ${fix}${otherwise}`)]
}

/**
 * Compares each live member with the most common setting, so that all nodes name the same outliers. In a tie, the nodes without a
 * setting are the outliers. A member whose record has no space for the setting is skipped.
 */
function settingMismatch(members: readonly Member[]): Misconfiguration[] {
  const known = members.filter(({ state, record }) => isReachable(state) && record.privateHash !== undefined)
  const unset = hashPrivate(unrestrictedAccess)
  const groups = [...Map.groupBy(known, ({ record }) => record.privateHash ?? '')]
  groups.sort(
    ([a, inA], [b, inB]) =>
      inB.length - inA.length || Number(a === unset) - Number(b === unset) || a.localeCompare(b),
  )
  const [usual = [], ...rest] = groups.map(([, group]) => group)
  const outliers = rest.flat()
  if (outliers.length === 0) return []
  const names = (group: readonly Member[], limit: number) =>
    someOf(group.map(({ record }) => record.name).sort(), limit)
  const detail = `the private or public setting on ${names(outliers, 10)} differs from that on ${names(usual, 3)}, so pods may get private images without credentials`
  return [found(outliers.some(({ self }) => self) ? 'node-differs' : 'peer-differs', detail)]
}

function entryProblem(
  entry: string,
  entries: readonly string[],
  mirrors: MirrorSet,
  { catalog, imageAccess }: Network,
): string | undefined {
  const [registry = ''] = entry.split('/')
  const imagesOf = (name: string) => catalog.repositories(name).map((repository) => `${name}/${repository}`)
  const own = imagesOf(registry)
  if (own.some((image) => `${image}/`.startsWith(`${entry}/`))) return undefined
  const subject = `the private entry ${entry}`
  const suggestion = findLikelyTypo(
    entry,
    entries,
    own.length > 0 ? own : catalog.registries().flatMap(imagesOf),
  )
  if (suggestion !== undefined)
    return `${subject} matches no image in the cluster; did you mean ${suggestion}?`
  if (!isMirrored(mirrors, registry))
    return `${subject} names a registry that is not mirrored; correct or remove it`
  if (own.length > 0 || !imageAccess.neverResponded(registry)) return undefined
  return `${subject} names a registry that has never responded; check its spelling and port, and Starling's proxy settings`
}
