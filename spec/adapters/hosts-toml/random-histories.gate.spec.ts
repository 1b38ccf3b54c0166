// Add each failure that this finds to histories/samples.ts, which the quick tier plays.

import { it } from 'node:test'
import { fc } from '../../support/fast-check.ts'
import { isGate } from '../../support/scope.ts'
import { history } from './histories/steps.ts'
import { startHistories } from './histories/world.ts'

const numRuns = Number(process.env.STARLING_SIM_RUNS ?? (isGate ? 50 : 100))

it('in random histories, a certs.d that Starling manages behaves like one without Starling, and equals it after cleanup', async () => {
  await using histories = await startHistories()
  await fc.assert(
    fc.property(history, (steps) => histories.play(steps)),
    { numRuns },
  )
})
