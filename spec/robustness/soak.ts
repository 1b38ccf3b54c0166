import { planRound, type Scenario } from './plan.ts'
import { checkRound } from './report.ts'
import { startTestbed } from './testbed.ts'

export interface SoakOptions {
  readonly seed: number
  readonly firstRound: number
  /** No new round starts after this time. At least one round runs. */
  readonly durationMs: number
  readonly scenarios: readonly Scenario[]
}

/** Runs rounds and continues after failed ones. Returns whether the run passed. */
export async function soak(options: SoakOptions, print: (line: string) => void): Promise<boolean> {
  const { seed, firstRound, durationMs, scenarios } = options
  print(`Seed ${seed}`)
  await using testbed = await startTestbed({ registryKind: 'open' })
  const endMs = performance.now() + durationMs
  const total = { rounds: 0, pulls: 0, violations: 0, peerBytes: 0 }
  do {
    const report = await checkRound(testbed, planRound(seed, firstRound + total.rounds, scenarios))
    print(
      report.failure === undefined
        ? `✓ ${report.summary}`
        : `✗ ${report.summary}\n${report.failure.replace(/^/gm, '    ')}`,
    )
    total.rounds += 1
    total.pulls += report.pullCount
    total.violations += report.violationCount
    total.peerBytes += report.peerBytes
  } while (performance.now() < endMs)
  print(`Seed ${seed}: ${total.rounds} rounds, ${total.pulls} pulls, ${total.violations} violations`)
  const bypassed = total.rounds > 1 && total.peerBytes === 0
  if (bypassed) print('No data came from peers, so this run did not test the mirror.')
  return total.violations === 0 && !bypassed
}
