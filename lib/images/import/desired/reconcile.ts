import { type Build, buildFor, isBuild, overlaps } from '../../../base/archive/import-entries.ts'
import { BuildPlanner, minCopies } from './build-planner.ts'
import type { BuildState, Change, NodeFacts, Plan } from './plan.ts'
import { DiskBudget } from './space.ts'

/**
 * Compares the entries with one node's store and its view of the cluster, and returns that node's next changes.
 *
 * The entries of one name are either its removal or its current builds, of which each has other platforms. `BuildPlanner` plans the
 * copies of each build. This function adds the removals, and releases the pins of earlier builds.
 */
export function reconcile(facts: NodeFacts): Plan {
  const { entries, local, cluster, platform } = facts
  const plan: Plan = { changes: [], inspect: [], marks: [], states: [], since: new Map() }
  const budget = new DiskBudget(platform, facts.disk, cluster.isStored)
  const pinsByName = Map.groupBy(local.pins, ({ name }) => name)
  for (const [name, named] of Map.groupBy(entries, (entry) => entry.name)) {
    const builds = named.filter(isBuild)
    const pins = pinsByName.get(name) ?? []
    if (builds.length === 0) {
      const digests = facts.removing.get(name) ?? pins.map(({ digest }) => digest)
      if (pins.length > 0 || facts.removing.has(name))
        plan.changes.push(...named.map((removal) => ({ ...removal, type: 'remove', digests }) as const))
      continue
    }
    const native = buildFor(builds, platform)
    const states = builds.map((build) =>
      new BuildPlanner(build, { builds, pins, budget, isNative: build === native }, facts, plan).run(),
    )
    plan.states.push(...states)
    for (const pin of pins)
      if (isReplaced(pin, states, cluster.peers.length + 1)) plan.changes.push({ type: 'unpin', build: pin })
  }
  sortByUrgency(plan)
  return plan
}

/**
 * Whether a pin belongs to an earlier build that is no longer needed. It stays until each current build of its platforms has its copies,
 * and this node's tag has moved.
 * @param current the builds of the pin's name
 */
function isReplaced(pin: Build, current: readonly BuildState[], liveNodes: number): boolean {
  if (current.some(({ build }) => build.digest === pin.digest)) return false
  return current
    .filter(({ build }) => overlaps(build.platforms, pin.platforms))
    .every(
      ({ build, pinned, outdatedMs }) =>
        outdatedMs < 0 && pinned.length >= Math.min(minCopies(build), liveNodes),
    )
}

/** Changes without a download come first, because they are quick. The builds with the fewest copies follow, because they may soon be lost. */
function sortByUrgency({ states, changes }: Plan): void {
  const copies = new Map(states.map(({ build, pinned }) => [build, pinned.length]))
  const rankOf = (change: Change) => ('isTagged' in change ? (copies.get(change.build) ?? 0) : -1)
  changes.sort((a, b) => rankOf(a) - rankOf(b))
}
