import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { skipLab } from '../integration/containerd-lab.ts'
import { simulationSeed } from '../sim/random.ts'
import { skipWithoutNamespaces } from '../support/cluster/namespaces.ts'
import { planRound, selectScenarios } from './plan.ts'
import { checkRound } from './report.ts'
import { startTestbed, type Testbed } from './testbed.ts'

const seed = simulationSeed(1)

/** Every fault in at least one role, and every uplink state. `npm run soak` covers all combinations. */
const selectors = [
  'reload:puller:healthy',
  'remove-image:holder:healthy',
  'corrupt-blob:holder:healthy',
  'truncate-blob:holder:healthy',
  'cancel-pull:leader:healthy',
  'full-disk:puller:healthy',
  'kill-containerd:leader:healthy',
  'pause-containerd:puller:healthy',
  'slow-link:holder:healthy',
  'tcp-reset:puller:healthy',
  'stop:holder:healthy',
  'restart:puller:healthy',
  'freeze:holder:healthy',
  'kill:holder:outage',
  'link-down:leader:healthy',
  'kill:leader:slow-uplink',
]

describe(`pulls during faults, seed ${seed}`, { skip: skipLab || skipWithoutNamespaces() }, () => {
  let testbed: Testbed
  let peerBytes = 0
  before(async () => {
    testbed = await startTestbed({ registryKind: 'open' })
  })
  after(() => testbed?.[Symbol.asyncDispose]())

  for (const [index, selector] of selectors.entries())
    it(`no pull fails, is late or uses the registry needlessly with ${selector}`, async (context) => {
      const report = await checkRound(testbed, planRound(seed, index + 1, selectScenarios([selector])))
      context.diagnostic(report.summary)
      peerBytes += report.peerBytes
      if (report.failure !== undefined) assert.fail(`${report.summary}\n${report.failure}`)
    })

  it('the pulls did not bypass the mirror', () => {
    assert.ok(peerBytes > selectors.length * 8 * 2 ** 20, `only ${peerBytes} bytes came from peers`)
  })
})
