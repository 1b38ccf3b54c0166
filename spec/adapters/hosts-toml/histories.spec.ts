import { after, before, describe, it } from 'node:test'
import { samples } from './histories/samples.ts'
import { startHistories } from './histories/world.ts'

describe('a certs.d that Starling manages behaves like one without Starling, and equals it after cleanup', () => {
  let histories: Awaited<ReturnType<typeof startHistories>>
  before(async () => {
    histories = await startHistories()
  })
  after(() => histories[Symbol.asyncDispose]())

  for (const [name, steps] of Object.entries(samples)) it(`if ${name}`, () => histories.play(steps))
})
