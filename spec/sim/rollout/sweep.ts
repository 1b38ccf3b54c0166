/** Seeded rollouts on random networks, and the limits that each must meet. */

import { describeMiss, type LimitCheck, missOf } from '../limit-check.ts'
import { seededRng } from '../random.ts'
import { Cluster, type Outcome } from './cluster.ts'
import { type Fault, faults } from './machine.ts'
import { image, type Layer, mbit, type Network, network } from './network.ts'
import type { SimNode } from './node.ts'

const roles = ['holder', 'leader', 'follower'] as const

export interface Case {
  readonly network: Network
  readonly holders: readonly number[]
  readonly layers: number
  /** The time in which one copy crosses the narrowest link that it has to cross. It determines the image's size. */
  readonly limitSeconds: number
  /** The fault hits the second rollout, after this share of the link limit. */
  readonly fault?: { readonly kind: Fault; readonly role: (typeof roles)[number]; readonly share: number }
}

export function randomCase(
  seed: number,
  options: { readonly maxNodes: number; readonly isFaulty: boolean },
): Case {
  const rng = seededRng(seed)
  const between = (low: number, high: number) => Math.round(low * (high / low) ** rng.next())
  const oneOf = <T>(values: readonly T[]) => values[Math.floor(rng.next() * values.length)] as T
  const nodes = between(options.isFaulty ? 3 : 2, options.maxNodes)
  const zoneCount = Math.min(nodes, oneOf([1, 1, 2, 3]))
  const zones = Array.from({ length: nodes }, (_, index) =>
    index < zoneCount ? index : Math.floor(rng.next() * zoneCount),
  )
  const holderCount = Math.min(nodes - 1, oneOf([0, 0, 1, between(1, nodes)]))
  const holders = zones
    .map((_, index) => ({ index, rank: rng.next() }))
    .sort((a, b) => a.rank - b.rank)
    .slice(0, holderCount)
    .map(({ index }) => index)
  const links = {
    registryMbit: between(1, 10_000),
    nodeMbit: between(10, 10_000),
    zoneMbit: between(4, 10_000),
  }
  const roundTrips = {
    nodeRoundTripMs: between(1, 4),
    zoneRoundTripMs: between(2, 800),
    registryRoundTripMs: between(2, 300),
  }
  const more = {
    seed,
    zones,
    registry: oneOf(['public', 'private'] as const),
    spreadMs: oneOf([5, 200, 1000]),
  }
  const healthy = {
    network: network(nodes, { ...links, ...roundTrips, ...more }),
    holders,
    layers: oneOf([1, 5, 14, 14, 30]),
    limitSeconds: between(15, 40),
  }
  const role = oneOf(roles.filter((one) => one !== (holderCount > 0 ? 'leader' : 'holder')))
  return options.isFaulty
    ? { ...healthy, fault: { kind: oneOf(faults), role, share: 0.6 * rng.next() } }
    : healthy
}

/** The rates of the links that the image must cross, in Mbit/s. A link that it need not cross is infinite. */
function crossedLinks({ network: { zones, registryMbit, zoneMbit, nodeMbit }, holders }: Case) {
  const supplied = new Set(holders.length > 0 ? holders.map((index) => zones[index]) : [0])
  return {
    registry: holders.length === 0 ? registryMbit : Number.POSITIVE_INFINITY,
    zone: zones.some((zone) => !supplied.has(zone)) ? zoneMbit : Number.POSITIVE_INFINITY,
    node: nodeMbit,
  }
}

export function imageBytes(one: Case): number {
  // If the only holder may fail, the image must also suit the registry's link.
  const holders = one.fault !== undefined && one.holders.length === 1 ? [] : one.holders
  return Math.min(...Object.values(crossedLinks({ ...one, holders }))) * mbit * one.limitSeconds
}

/** A holder downloads nothing, so these faults of a download need a counterpart. */
const holderFaults: Partial<Record<Fault, Fault>> = { hung: 'frozen', 'slow-disk': 'slow' }

/** Adjusts a fault that could not affect its node, or that would begin after a fast holder has served the image. */
export function withEffectiveFault(one: Case): Case {
  if (one.fault === undefined) return one
  const { kind, role, share } = one.fault
  const linkBytes = Math.min(...Object.values(crossedLinks(one))) * mbit * one.limitSeconds
  const fault = {
    kind: (role === 'holder' && holderFaults[kind]) || kind,
    role,
    share: share * (imageBytes(one) / linkBytes),
  }
  return { ...one, fault }
}

/** The same case with an image that is this many times larger. */
export const scaled = (one: Case, factor: number): Case => ({
  ...one,
  limitSeconds: factor * one.limitSeconds,
})

/** The node that has the role now, or the closest to it. */
function victimOf({ nodes }: Cluster, { holders, fault }: Case): SimNode {
  const score = ({ index, isLeading, uploads }: SimNode) => {
    const role = holders.includes(index) ? 'holder' : isLeading ? 'leader' : 'follower'
    return (role === fault?.role ? 1000 : 0) + uploads.size
  }
  return nodes.reduce((best, node) => (score(node) > score(best) ? node : best))
}

export interface Round extends Outcome {
  /** The node that had the fault. */
  readonly victim?: number
  /** Whether the fault began before the rollout's end. */
  readonly isHit?: boolean
  readonly layers: readonly Layer[]
}

/** After a fault, an image may have to cross a link that is far too slow for its size. */
const maxFaultyMs = 4 * 3_600_000
const maxHealthyMs = ({ limitSeconds }: Case) => 10_000 * Math.max(40, limitSeconds)

/** Runs a first rollout on new nodes, and a second one on the same nodes. */
export async function runCase(one: Case, trace?: (line: string) => void): Promise<Round[]> {
  const cluster = Object.assign(new Cluster(one.network), { trace })
  const {
    fault,
    network: { seed },
  } = one
  const rounds: Round[] = []
  // Half of the faults hit nodes that have measured nothing yet.
  for (const round of fault !== undefined && seed % 2 === 0 ? [2] : [1, 2]) {
    const layers = image(`round ${round}`, one.layers, imageBytes(one), seed + round)
    cluster.hold(one.holders, layers).start(layers)
    if (fault !== undefined && round === 2) {
      await cluster.run(fault.share * one.limitSeconds * 1000)
      const victim = victimOf(cluster, one)
      const isHit = cluster.isRollingOut
      cluster.inject(victim, fault.kind)
      rounds.push({
        ...(await cluster.finish(undefined, maxFaultyMs)),
        victim: victim.index,
        isHit,
        layers,
      })
    } else rounds.push({ ...(await cluster.finish(undefined, maxHealthyMs(one))), layers })
    if (round === 1) await cluster.run(5000)
  }
  return rounds
}

/** The seconds by which a round ends later than the same rollout with the same fault but no mirror, or 0. */
export async function lateness(one: Case, { layers, victim, seconds }: Round): Promise<number> {
  const control = new Cluster({ ...one.network, hasMirror: false }).hold(one.holders, layers).start(layers)
  if (one.fault !== undefined && victim !== undefined) {
    await control.run(one.fault.share * one.limitSeconds * 1000)
    control.inject(control.node(victim), one.fault.kind)
  }
  if (!Number.isFinite(seconds)) return seconds
  return Math.max(0, seconds - (await control.finish(undefined, seconds * 1000)).seconds)
}

/** The registry copies that trials may add to a healthy rollout. */
export const maxTrialCopies = 0.1

/** Compares each round of a healthy case with the same round without trials. */
export async function trialVerdicts(one: Case, rounds: readonly Round[]): Promise<LimitCheck[]> {
  const compareWith = (copiesOf: (index: number) => number) =>
    rounds.map(({ errors, registryCopies }, index) => ({
      errors,
      misses: missOf('trialCopies', registryCopies - copiesOf(index), maxTrialCopies),
    }))
  const withMinimum = compareWith(() => Number(one.holders.length === 0))
  if (withMinimum.every(({ misses }) => misses.length === 0)) return withMinimum
  const control = await runCase({ ...one, network: { ...one.network, hasTrials: false } })
  return compareWith((index) => control[index]?.registryCopies ?? 0)
}

/** Whether trials have added more than `maxTrialCopies` to each round. */
export async function hasCostlyTrials(one: Case, rounds: readonly Round[]): Promise<boolean[]> {
  return (await trialVerdicts(one, rounds)).map(({ misses }) => misses.length > 0)
}

/** The time by which a rollout may end after its control. */
export const lateSeconds = 10
/** The registry copies that count as one download. */
export const oneCopy = 1.1
/** The time that a fault may cost. */
const faultSeconds = 10
/** docs/guides/slow-links.md promises to prefer a registry that is this many times faster than another zone. */
const margin = 4

/** The limits of one round, which depend on no decision of Starling. After a fault, they are those of the cluster without that node. */
export function limitsOf(one: Case, { victim }: Pick<Round, 'victim'>) {
  const { zones, slots, spreadMs, zoneRoundTripMs, registryRoundTripMs } = one.network
  const holders = one.holders.filter((index) => index !== victim)
  const links = crossedLinks({ ...one, holders })
  const zoneCount = new Set(zones).size
  // A faulty node whose containerd still runs may keep downloading over the shared links.
  const sharers =
    victim !== undefined && (one.fault?.kind === 'frozen' || one.fault?.kind === 'isolated') ? 2 : 1
  // A zone uploads to every other zone.
  const rate =
    Math.min(links.registry / sharers, links.zone / sharers / Math.max(1, zoneCount - 1), links.node) * mbit
  // A zone rightly prefers a registry that is much faster than the link to its peers.
  const downloads = zoneCount > 1 && one.network.registryMbit > margin * one.network.zoneMbit ? zoneCount : 1
  // The replacement of a faulty node may repeat one copy.
  const repeated = victim === undefined ? 0 : 1
  // Each layer costs a claim and a request, and a connection takes some round trips to open and to reach its rate.
  const roundTripMs = registryRoundTripMs + (zoneCount > 1 ? zoneRoundTripMs : 0)
  const latencyMs = spreadMs + roundTripMs * (20 + (4 * one.layers) / slots)
  return {
    seconds:
      (1.25 * imageBytes(one)) / rate + 2 + latencyMs / 1000 + (victim === undefined ? 0 : faultSeconds),
    registryCopies: oneCopy * downloads + repeated,
    zoneCopies: (zone: number) => (holders.some((index) => zones[index] === zone) ? 0.1 : 1.15) + repeated,
  }
}

/** Compares a round with `limitsOf`. */
export function roundVerdict(one: Case, round: Round): LimitCheck {
  const limits = limitsOf(one, round)
  const misses = [
    ...missOf('seconds', round.seconds, limits.seconds),
    ...missOf('registryCopies', round.registryCopies, limits.registryCopies),
    ...round.zoneCopies.flatMap((copies, zone) => missOf('zoneCopies', copies, limits.zoneCopies(zone))),
  ]
  return { errors: round.errors, misses }
}

/** Describes each limit that a round has exceeded. */
export function violations(one: Case, round: Round): string[] {
  const { errors, misses } = roundVerdict(one, round)
  return [...errors, ...misses.map(describeMiss)]
}

export function describeCase(one: Case): string {
  const { network: net, holders, fault } = one
  const perZone = (indexes: readonly number[]) =>
    [...new Set(net.zones)]
      .map((zone) => indexes.filter((index) => net.zones[index] === zone).length)
      .join('+')
  return [
    `seed ${net.seed}: ${perZone([...net.zones.keys()])} nodes at ${net.nodeMbit} Mbit/s, ${perZone(holders)} holders`,
    `${net.registry} registry ${net.registryMbit} Mbit/s ${net.registryRoundTripMs} ms`,
    ...(net.zones.includes(1) ? [`zones ${net.zoneMbit} Mbit/s ${net.zoneRoundTripMs} ms`] : []),
    `${(imageBytes(one) / 2 ** 20).toFixed(0)} MiB in ${one.layers} layers, limit ${one.limitSeconds} s`,
    ...(fault === undefined ? [] : [`${fault.kind} ${fault.role}`]),
  ].join(', ')
}
