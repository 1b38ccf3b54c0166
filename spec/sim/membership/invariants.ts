import assert from 'node:assert/strict'
import type { MembershipMachine } from '../../../lib/cluster/membership/machine/machine.ts'
import { defaultSettings } from '../../../lib/cluster/membership/machine/settings.ts'
import type { SimCluster } from './cluster.ts'
import type { Sighting } from './sighting.ts'

/**
 * I5, QUEUES BOUNDED. At every step, at most one update is queued per member and none for non-members. Probes, indirect
 * pings and awaited records have their own limits.
 */
export function assertQueuesBounded(cluster: SimCluster, node: string, machine: MembershipMachine): void {
  const { members, queued, suspicions, probes, relays, awaited } = machine.gauges()
  const { maxConcurrentProbes, maxIndirectPings, maxAwaitedRecords } = defaultSettings
  const isBounded =
    queued <= members &&
    suspicions <= members &&
    probes <= maxConcurrentProbes &&
    relays <= maxIndirectPings &&
    awaited <= maxAwaitedRecords
  if (isBounded) return
  assert.fail(`I5: unbounded at ${node}: ${JSON.stringify(machine.gauges())}\n${cluster.trace(node)}`)
}

/**
 * I6, NUMBERS GROW. Within one run of an observer, a member's incarnation never decreases, because only updates with an
 * equal or higher incarnation are applied.
 */
export function assertIncarnationsGrow(
  cluster: SimCluster,
  livesOf: (observer: string, atMs: number) => number,
): void {
  const highest = new Map<string, Sighting>()
  for (const sighting of cluster.sightings) {
    const key = `${sighting.observer}#${livesOf(sighting.observer, sighting.atMs)} of ${sighting.member}`
    const before = highest.get(key)
    assert.ok(
      before === undefined || sighting.incarnation >= before.incarnation,
      `I6: ${key} ran backwards from ${JSON.stringify(before)} to ${JSON.stringify(sighting)}\n${cluster.trace(sighting.observer)}`,
    )
    highest.set(key, sighting)
  }
}

/**
 * I7, CONVERGENCE. Within a stated time after the last fault, every running node sees running nodes as alive, and the
 * others as dead, left or unknown. This holds because push/pull and pings to dead members never stop.
 */
export function findDisagreement(cluster: SimCluster): string | undefined {
  const running = cluster.names.filter((name) => cluster.kernel.conditionOf(name) === 'up')
  for (const observer of running) {
    for (const member of cluster.names) {
      const mistake = mistakeOf(cluster, observer, member)
      if (mistake !== undefined) return `I7: ${mistake}\n${cluster.trace(observer)}`
    }
  }
  return undefined
}

/** Describes `observer`'s view of `member` if it is wrong, and otherwise returns undefined. */
export function mistakeOf(cluster: SimCluster, observer: string, member: string): string | undefined {
  const state = cluster.stateAt(observer, member)
  const condition = cluster.kernel.conditionOf(member)
  const isGone = state === undefined || state === 'dead' || state === 'left'
  if (condition === 'up' ? state === 'alive' : isGone) return undefined
  return `${observer} holds ${member} for ${state}, which is ${condition}`
}

/**
 * I4, NO FALSE DEATHS. A majority never declares a running, reachable node dead. A suspicion requires the ping, three
 * indirect pings and TCP to fail, and the suspect has seconds to refute it.
 */
export function findFalseDeath(cluster: SimCluster): string | undefined {
  const running = cluster.names.filter((name) => cluster.kernel.conditionOf(name) === 'up')
  for (const member of running) {
    const accusers = running.filter((observer) => cluster.stateAt(observer, member) === 'dead')
    if (2 * accusers.length > running.length) {
      const what = `${member} is held for dead by ${accusers.join(' ')}`
      return `I4: ${what}\n${cluster.trace(member)}\n${cluster.trace(accusers[0]!)}`
    }
  }
  return undefined
}

/**
 * I3, DETECTION. Every node detects a dead member in time. Returns when the running nodes learned of the death after
 * `sinceMs`, or undefined if any has not.
 */
export function detectionMs(cluster: SimCluster, member: string, sinceMs: number): number | undefined {
  const running = cluster.names.filter((name) => name !== member && cluster.kernel.conditionOf(name) === 'up')
  if (!running.every((observer) => cluster.stateAt(observer, member) === 'dead')) return undefined
  const times = cluster.sightings.filter(
    (sighting) => sighting.member === member && sighting.to === 'dead' && sighting.atMs >= sinceMs,
  )
  return Math.max(...times.map(({ atMs }) => atMs - sinceMs))
}
