import { shuffled } from '../../lib/base/core/shuffled.ts'
import { seededRng } from '../sim/random.ts'
import type { RegistryKind } from '../support/upstream-registry.ts'
import { defaultRoles, type FaultName, faults, type Role, roles } from './faults.ts'
import { unavoidableCopies } from './registry-limit.ts'
import { nodeCount } from './testbed.ts'
import { type UplinkState, uplinkStates } from './uplink.ts'

/** `fresh` nodes have just started with empty data directories. `warm` nodes have pulled from the registry before. */
export const histories = ['fresh', 'warm'] as const
export type History = (typeof histories)[number]

export interface Scenario {
  readonly fault: FaultName
  readonly role: Role
  /** Default: chosen at random for each round. */
  readonly uplink?: UplinkState
  /** Default: chosen at random for each round. */
  readonly history?: History
}

/** All random choices of a round. They do not depend on earlier rounds, so any round can be replayed alone. */
export interface RoundPlan extends Scenario {
  readonly seed: number
  readonly round: number
  readonly uplink: UplinkState
  readonly history: History
  /** How connections to the registry fail in an outage. */
  readonly outage: 'reject' | 'drop'
  /** Node indexes. The holders come first. */
  readonly order: readonly number[]
  readonly holderCount: number
  readonly sizeBytes: number
  /**
   * Whether the fault starts before the pulls, during the transfer of the largest layer, or after the victim's own pull.
   * The last applies to removing the image from a pulling node, which has no image until then.
   */
  readonly timing: 'before' | 'during' | 'after'
  /** The fault lasts until the unaffected pulls end. While the victim is still pulling, it lasts at least this long. */
  readonly minFaultMs: number
  readonly faultSeed: number
}

const allScenarios: readonly Scenario[] = (Object.keys(faults) as FaultName[]).flatMap((fault) =>
  (faults[fault].roles ?? defaultRoles).map((role) => ({ fault, role })),
)

/** The holders of a round without a registry: one that stays healthy, and the victim if it is a holder. */
const holdersInOutage = (role: Role) => ({ holder: 2, leader: 0, puller: 1, first: 0 })[role]

const survivesOutage = ({ fault, role }: Scenario) =>
  unavoidableCopies({ fault, role, holderCount: holdersInOutage(role) }) === 0

/**
 * Selects scenarios by a fault, a role, an uplink state, a history, or several of them joined by colons:
 * `kill:leader:slow-uplink`. An empty list selects all scenarios.
 * @throws Error if a selector matches nothing
 */
export function selectScenarios(selectors: readonly string[]): readonly Scenario[] {
  if (selectors.length === 0) return allScenarios
  return selectors.flatMap((selector) => {
    const words = selector.split(':')
    const uplink = uplinkStates.find((state) => words.includes(state))
    const history = histories.find((state) => words.includes(state))
    const found = allScenarios
      .filter(({ fault, role }) =>
        words.every((word) => [fault, role, uplink, history].some((own) => own === word)),
      )
      .filter((scenario) => uplink !== 'outage' || survivesOutage(scenario))
    if (found.length > 0)
      return found.map((scenario) => ({
        ...scenario,
        ...(uplink && { uplink }),
        ...(history && { history }),
      }))
    throw new Error(
      `no scenario matches "${selector}"; faults: ${Object.keys(faults).join(', ')}; roles: ${roles.join(', ')}; ` +
        `uplink states: ${uplinkStates.join(', ')} (only if the round needs no data from the registry); ` +
        `histories: ${histories.join(', ')}`,
    )
  })
}

/** Plans a round, counted from 1. Every scenario occurs once before any is repeated. */
export function planRound(seed: number, round: number, scenarios: readonly Scenario[]): RoundPlan {
  const pass = Math.floor((round - 1) / scenarios.length)
  const scenario = shuffled(scenarios, seededRng(seed + pass))[(round - 1) % scenarios.length]
  if (scenario === undefined) throw new RangeError(`round ${round} has no scenario`)
  const { fault, role } = scenario
  const rng = seededRng(seed + round * 2 ** 33)
  const between = (min: number, max: number) => min + Math.floor(rng.next() * (max - min + 1))
  const followsOwnPull = fault === 'remove-image' && role !== 'holder'
  const canStartEarly =
    role === 'holder' || (role === 'puller' && faults[fault].ownPull?.puller === undefined)
  const order = shuffled([...Array(nodeCount).keys()], rng)
  const holderCount = { holder: rng.next() < 0.7 ? 1 : 2, leader: 0, puller: between(0, 1), first: 0 }[role]
  const sizeMib = between(12, 28)
  const isEarly = role === 'first' || (!followsOwnPull && canStartEarly && rng.next() < 0.3)
  const timing = followsOwnPull ? 'after' : isEarly ? 'before' : 'during'
  const [minFaultMs, faultSeed] = [between(2000, 8000), between(0, 2 ** 31)]
  // Drawn also if the scenario specifies the state, so that a replay makes the same choices.
  const drawn = drawUplink(scenario, rng.next())
  const outage = rng.next() < 0.5 ? 'reject' : 'drop'
  const { uplink = drawn, history = rng.next() < 0.25 ? 'fresh' : 'warm' } = scenario
  return {
    fault,
    role,
    uplink,
    history,
    outage,
    seed,
    round,
    order,
    holderCount: uplink === 'outage' ? holdersInOutage(role) : holderCount,
    // On the slow uplink, one copy of the smallest image already takes 10 s.
    sizeBytes: (uplink === 'slow-uplink' ? 12 : (faults[fault].imageMib ?? sizeMib)) * 2 ** 20,
    timing,
    minFaultMs,
    faultSeed,
  }
}

function drawUplink(scenario: Scenario, draw: number): UplinkState {
  if (draw < 0.2) return 'slow-uplink'
  return draw < 0.45 && survivesOutage(scenario) ? 'outage' : 'healthy'
}

export const selectorOf = ({ fault, role, uplink, history }: RoundPlan): string =>
  `${fault}:${role}:${uplink}:${history}`

export function replayCommand(plan: RoundPlan, registryKind: RegistryKind): string {
  return `npm run soak -- --seed ${plan.seed} --round ${plan.round} --faults ${selectorOf(plan)} --registry ${registryKind}`
}
