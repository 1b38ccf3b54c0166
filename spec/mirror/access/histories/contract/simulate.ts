import assert from 'node:assert/strict'
import { describeFinding } from '../run.ts'
import { type ContractFinding, type ContractPlan, runContractHistory } from './run.ts'
import { startSimulatedContract } from './simulated-world.ts'
import {
  type Installation,
  randomFaultSteps,
  randomKeepSteps,
  randomNamespaceSteps,
  randomSteps,
  randomTagSteps,
  type Step,
} from './steps.ts'

export interface Simulation extends ContractPlan {
  readonly installation?: Installation
  readonly hasSecondEntry?: boolean
}

const faults = { generate: randomFaultSteps, steps: 50, checksPerStep: 0, runsContainers: true }

/** The kinds of random history. */
export const simulations = {
  faults,
  hosts: { ...faults, installation: 'hosts', runsContainers: false },
  'trusting-hosts': { ...faults, installation: 'trusting-hosts', runsContainers: false },
  imports: { generate: randomSteps, steps: 24, checksPerStep: 3 },
  tags: { generate: randomTagSteps, steps: 24, checksPerStep: 1 },
  copies: { generate: randomKeepSteps, steps: 30, checksPerStep: 1, runsContainers: true },
  namespaces: { generate: randomNamespaceSteps, steps: 40, checksPerStep: 1, runsContainers: true },
} satisfies Record<string, Omit<Simulation, 'seed'>>

export async function simulate(simulation: Simulation): Promise<ContractFinding | undefined> {
  await using world = await startSimulatedContract(simulation)
  return await runContractHistory(world, simulation)
}

/** Drops every step that the violation does not need. */
export async function shortened(simulation: Simulation, finding: ContractFinding): Promise<ContractFinding> {
  let shortest = finding
  for (const size of [8, 3, 1, 1])
    for (let index = shortest.steps.length - size; index >= 0; index -= size) {
      const found = await simulate({ ...simulation, steps: shortest.steps.toSpliced(index, size) })
      if (found?.kind !== finding.kind || found.steps.length >= shortest.steps.length) continue
      shortest = found
      index = Math.min(index, found.steps.length)
    }
  return shortest
}

/** Fails with the shortest history that breaks a rule. */
export async function assertRules(simulation: Simulation): Promise<void> {
  const finding = await simulate(simulation)
  if (finding !== undefined)
    assert.fail(describeFinding('credentials', simulation.seed, await shortened(simulation, finding)))
}

/** For fixed steps in which pods run their images. */
export const withPods = (steps: readonly Step[]): Simulation => ({ ...faults, seed: 0, steps })
