import { after, before, describe, it } from 'node:test'
import { fc } from '../../support/fast-check.ts'
import { samples } from './histories/samples.ts'
import { history } from './histories/steps.ts'
import { startHistories } from './histories/world.ts'

const numRuns = Number(process.env.STARLING_SIM_RUNS ?? 100)

describe('a certs.d that Starling manages behaves like one without Starling, and equals it after cleanup', () => {
  let histories: Awaited<ReturnType<typeof startHistories>>
  before(async () => {
    histories = await startHistories()
  })
  after(() => histories[Symbol.asyncDispose]())

  for (const [name, steps] of Object.entries(samples)) it(`if ${name}`, () => histories.play(steps))

  it('in random histories', () =>
    fc.assert(
      fc.asyncProperty(history, (steps) => histories.play(steps)),
      { numRuns },
    ))
})
