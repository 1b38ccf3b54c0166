// Carries each node's view of the registries in its health report, and combines those views.

import type { ClusterUpstreamView, UpstreamView } from '../../base/core/activity-view.ts'
import { upstreamStates } from '../../base/core/api/upstream.ts'
import { limitStages } from '../../base/core/rate-limit.ts'
import type { Field, FieldWriter } from '../../base/core/wire.ts'
import { cutMark } from './problem-reports.ts'
import { maxPullsSizeBytes } from './pull-codec.ts'

const field = {
  registry: 1,
  state: 2,
  sinceSeconds: 3,
  reason: 4,
  served: 5,
  servedPrivate: 6,
  failing: 7,
  failsForContainerd: 8,
  mayNeedProxy: 9,
  limitStage: 10,
  waiting: 11,
} as const
/** A limited registry is sent as `up` with a `limitStage`. */
const wireStates = ['down', 'containerd-only', 'up', 'unknown', 'stalled'] as const
/** Lists are truncated like the report's texts, with these lengths per entry. */
const entryLength = { failure: 8, other: 32, pull: 64 }
/** The latest time that a `Date` can hold. */
const maxSeconds = 8.64e12

const byState = (a: Pick<UpstreamView, 'state'>, b: Pick<UpstreamView, 'state'>) =>
  upstreamStates.indexOf(a.state) - upstreamStates.indexOf(b.state)

/** The entries for a report whose texts have at most `maxLength` characters. Working registries are omitted first. */
export function reportedUpstreams(all: readonly UpstreamView[], maxLength: number): UpstreamView[] {
  return all
    .filter(({ state, servedPulls }) => state !== 'unknown' || servedPulls > 0)
    .sort((a, b) => byState(a, b) || b.servedPulls - a.servedPulls)
    .filter(({ reason }, index) => index < maxLength / (reason ? entryLength.failure : entryLength.other))
    .map(({ reason, failingPulls, waitingPulls, ...rest }) => ({
      ...rest,
      ...(reason && { reason: reason.length > maxLength ? reason.slice(0, maxLength) + cutMark : reason }),
      failingPulls: failingPulls.slice(0, Math.ceil(maxLength / entryLength.pull)),
      ...(waitingPulls && { waitingPulls: waitingPulls.slice(0, Math.ceil(maxLength / entryLength.pull)) }),
    }))
}

export function writeUpstream(writer: FieldWriter, view: UpstreamView): void {
  const state = view.state === 'rate-limited' ? 'up' : view.state
  writer.string(field.registry, view.registry).uint(field.state, wireStates.indexOf(state))
  writer.string(field.limitStage, view.limitStage).strings(field.waiting, view.waitingPulls ?? [])
  if (view.since) writer.uint(field.sinceSeconds, Math.floor(Date.parse(view.since) / 1000))
  writer.string(field.reason, view.reason).strings(field.failing, view.failingPulls)
  writer.uint(field.served, view.servedPulls).uint(field.servedPrivate, view.servedPrivatePulls)
  writer.bool(field.failsForContainerd, view.failsForContainerd).bool(field.mayNeedProxy, view.mayNeedProxy)
}

/** @throws StarlingError WIRE_MALFORMED */
export function readUpstream(entry: Field): UpstreamView {
  const view = { registry: '', state: 0, servedPulls: 0, servedPrivatePulls: 0, failingPulls: [] as string[] }
  const optional: { since?: string; reason?: string; failsForContainerd?: boolean; mayNeedProxy?: boolean } =
    {}
  const waitingPulls: string[] = []
  let stageName = ''
  entry.fields(maxPullsSizeBytes, (part) => {
    if (part.number === field.registry) view.registry = part.string()
    else if (part.number === field.state) view.state = part.uint()
    else if (part.number === field.sinceSeconds)
      optional.since = new Date(1000 * Math.min(part.uint(), maxSeconds)).toISOString()
    else if (part.number === field.reason) optional.reason = part.string()
    else if (part.number === field.served) view.servedPulls = part.uint()
    else if (part.number === field.servedPrivate) view.servedPrivatePulls = part.uint()
    else if (part.number === field.failsForContainerd) optional.failsForContainerd = part.bool()
    else if (part.number === field.mayNeedProxy) optional.mayNeedProxy = part.bool()
    else if (part.number === field.limitStage) stageName = part.string()
    else if (part.number === field.failing) view.failingPulls.push(part.string())
    else if (part.number === field.waiting) waitingPulls.push(part.string())
  })
  const limitStage = limitStages.find((stage) => stage === stageName)
  const limit = limitStage && ({ state: 'rate-limited', limitStage } as const)
  const waiting = waitingPulls.length > 0 && { waitingPulls }
  return { ...view, ...optional, ...waiting, state: wireStates[view.state] ?? 'unknown', ...limit }
}

type NodeReport = UpstreamView & { readonly node: string }

/** An outage began when the first node saw it. A node that has missed an outage reports `up` since before it. */
function bySince(a: NodeReport, b: NodeReport): number {
  const laterMs = Date.parse(a.since ?? '') - Date.parse(b.since ?? '')
  return a.state === 'up' ? -laterMs : laterMs
}

/** A registry has the worst state of any node. The result depends neither on the reports' order nor on which one is local. */
export function clusterUpstreams(reports: readonly NodeReport[]): ClusterUpstreamView[] {
  const sorted = reports
    .map((one) => (one.since ? { ...one, since: one.since.replace(/\.\d+/, '.000') } : one))
    .sort((a, b) => byState(a, b) || bySince(a, b) || (a.node < b.node ? -1 : 1))
  return [...Map.groupBy(sorted, ({ registry }) => registry)]
    .map(([registry, all]) => {
      const { state = 'unknown', since, limitStage } = all[0] ?? {}
      const worst = all.filter((one) => one.state === state)
      const confirmed = worst.filter(({ failsForContainerd }) => failsForContainerd)
      const reason = [...confirmed, ...worst].find((one) => one.reason?.endsWith(cutMark) === false)?.reason
      // The count of a node without the outage belongs to an earlier one.
      const counting = state === 'down' || state === 'rate-limited' ? worst : all
      const waitingPulls = [...new Set(all.flatMap((one) => one.waitingPulls ?? []))].sort()
      return {
        registry,
        state,
        ...(limitStage && { limitStage }),
        ...(since && { since }),
        ...(reason && { reason }),
        ...(confirmed.length > 0 && { failsForContainerd: true }),
        ...(confirmed.length === 0 && worst.some((one) => one.mayNeedProxy) && { mayNeedProxy: true }),
        servedPulls: counting.reduce((sum, one) => sum + one.servedPulls, 0),
        servedPrivatePulls: counting.reduce((sum, one) => sum + one.servedPrivatePulls, 0),
        failingPulls: [...new Set(all.flatMap((one) => one.failingPulls))].sort(),
        ...(waitingPulls.length > 0 && { waitingPulls }),
        nodes: state === 'unknown' ? [] : worst.map(({ node }) => node).sort(),
        upNodes: all.filter((one) => one.state === 'up').length,
      }
    })
    .sort((a, b) => byState(a, b) || (a.registry < b.registry ? -1 : 1))
}
