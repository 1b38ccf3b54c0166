import { builtBin } from '../../../support/built.ts'
import { installedSettings } from '../../../support/installed.ts'
import { startRealContract } from './contract/real-world.ts'
import { runContractHistory } from './contract/run.ts'
import { type Simulation, shortened, simulate, simulations } from './contract/simulate.ts'
import { type Mode, modes } from './model.ts'
import { startRealWorld } from './real-world.ts'
import { describeFinding, runHistory } from './run.ts'
import { startSimulatedWorld } from './simulated-world.ts'

const historyLength = 24

export interface HistorySoak {
  readonly seed: number
  /** Zero runs one history. */
  readonly durationMs: number
  readonly isSimulated: boolean
}

/** The default mode gets three of four seeds. */
const modeOf = (seed: number): Mode => modes[[0, 0, 0, 1][seed % 4] ?? 0] as Mode

/** Runs histories with consecutive seeds. Resolves to true if none has a finding. */
export async function soakHistories(
  { seed: first, durationMs, isSimulated }: HistorySoak,
  print: (line: string) => void,
): Promise<boolean> {
  await using real = isSimulated
    ? undefined
    : await startRealWorld('credentials', await builtBin(), installedSettings)
  const endMs = performance.now() + durationMs
  let [seed, failed] = [first, 0]
  print(`The first seed is ${seed}.`)
  do {
    const mode = modeOf(seed)
    await using cleanup = new AsyncDisposableStack()
    await real?.setMode(mode)
    const finding = await runHistory(
      real ?? cleanup.use(await startSimulatedWorld(mode)),
      seed,
      historyLength,
    )
    if (finding !== undefined) print(describeFinding(mode, seed, finding))
    failed += finding === undefined ? 0 : 1
    seed++
  } while (performance.now() < endMs)
  print(`${seed - first - failed} passed, ${failed} failed`)
  return failed === 0
}

/** Half of the simulated histories are sequences of faults in a cluster with pods. */
const kinds = Object.values(simulations).flatMap((kind) => [simulations.faults, kind])

/** Like `soakHistories`, for histories that are compared with a control node. */
export async function soakContract(
  { seed: first, durationMs, isSimulated }: HistorySoak,
  print: (line: string) => void,
): Promise<boolean> {
  await using real = isSimulated ? undefined : await startRealContract(await builtBin())
  const endMs = performance.now() + durationMs
  let [seed, failed] = [first, 0]
  print(`The first seed is ${seed}.`)
  do {
    const plan = { ...(real ? simulations.imports : kinds[seed % kinds.length]), seed } as Simulation
    const found = await (real ? runContractHistory(real, plan) : simulate(plan))
    const finding = found && !real ? await shortened(plan, found) : found
    if (finding !== undefined) print(describeFinding('credentials', seed, finding))
    failed += finding === undefined ? 0 : 1
    seed++
  } while (performance.now() < endMs)
  print(`${seed - first - failed} passed, ${failed} failed`)
  return failed === 0
}
