import { builtBin } from '../../support/built.ts'
import { releasedBin } from '../../support/released.ts'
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
  /** A released commit to test in place of this build. It must have `private: credentials`. */
  readonly release?: string | undefined
}

/** The recommended mode gets every second seed. */
const modeOf = (seed: number): Mode => modes[[0, 1, 0, 2][seed % 4] ?? 0] as Mode

/** Runs histories with consecutive seeds. Resolves to true if none has a finding. */
export async function soakHistories(
  { seed: first, durationMs, isSimulated, release }: HistorySoak,
  print: (line: string) => void,
): Promise<boolean> {
  await using real = isSimulated
    ? undefined
    : await startRealWorld('auto', await (release ? releasedBin(release) : builtBin()))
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
