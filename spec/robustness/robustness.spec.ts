import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { skipLab } from '../integration/containerd-lab.ts'
import { simulationSeed } from '../sim/random.ts'
import { skipWithoutNamespaces } from '../support/cluster/namespaces.ts'
import { waitAllKept } from '../support/containers.ts'
import { isMeasuring, measure } from '../support/limits.ts'
import { beyondGate } from '../support/scope.ts'
import { registryKinds } from '../support/upstream-registry.ts'
import { planRound, selectScenarios } from './plan.ts'
import { hangMs, latenessOf, violationsOf } from './pull-limits.ts'
import { checkRound, limitOf } from './report.ts'
import type { RoundResult } from './round.ts'
import { startTestbed, type Testbed } from './testbed.ts'

const seed = simulationSeed(1)

/**
 * Every fault in at least one role, and every uplink state, each with one kind of registry. A faulty first node occurs with
 * and without earlier pulls. `npm run soak` covers all combinations.
 */
const rounds = [
  ['reload:puller:healthy:warm', 'open'],
  ['remove-image:holder:healthy:warm', 'token'],
  ['corrupt-blob:holder:healthy:warm', 'open'],
  ['truncate-blob:holder:healthy:warm', 'token'],
  ['cancel-pull:leader:healthy:warm', 'open'],
  ['full-disk:puller:healthy:warm', 'open'],
  ['kill-containerd:leader:healthy:warm', 'token'],
  ['pause-containerd:puller:healthy:warm', 'open'],
  ['slow-link:holder:healthy:warm', 'token'],
  ['tcp-reset:puller:healthy:warm', 'open'],
  ['stop:holder:healthy:warm', 'open'],
  ['restart:puller:healthy:warm', 'open'],
  ['freeze:holder:healthy:warm', 'token'],
  ['kill:holder:outage:warm', 'open'],
  ['link-down:leader:healthy:warm', 'open'],
  ['kill:leader:slow-uplink:warm', 'token'],
  ['slow-link:first:healthy:fresh', 'token'],
  ['slow-disk:first:healthy:fresh', 'token'],
  ['hung-download:first:healthy:fresh', 'token'],
  ['slow-link:first:healthy:warm', 'open'],
  ['slow-disk:first:healthy:warm', 'open'],
  ['hung-download:first:healthy:warm', 'token'],
] as const

/** The tests play the first round of each fault and of each uplink state. The benchmark plays all. */
const isPlayed = (index: number) => {
  const isFirst = (field: number) => {
    const values = rounds.map(([selector]) => selector.split(':')[field])
    return values.indexOf(values[index]) === index
  }
  return isMeasuring || isFirst(0) || isFirst(2)
}

/** The gate plays one fault each of a blob, containerd, a link, a process and a download, all with credentials. */
const gateFaults = /^(?:truncate-blob|kill-containerd|slow-link|freeze|hung-download):/

function judge(name: string, result: RoundResult): string[] {
  measure(...latenessOf(name, result.comparisons))
  measure(`${name}: from the registry (bytes)`, result.registryBytes, { atMost: limitOf(result) })
  return violationsOf(result.comparisons, hangMs)
}

const skip = skipLab || skipWithoutNamespaces()

for (const registryKind of registryKinds)
  describe(`pulls during faults, ${registryKind} registry, seed ${seed}`, {
    skip: (registryKind === 'open' && beyondGate) || skip,
  }, () => {
    let testbed: Testbed
    const total = { rounds: 0, peerBytes: 0 }
    before(async () => {
      testbed = await startTestbed({ registryKind })
    })
    after(() => testbed?.[Symbol.asyncDispose]())

    for (const [index, [selector, kind]] of rounds.entries()) {
      if (kind !== registryKind || !isPlayed(index)) continue
      it(`no pull fails or hangs, and no healthy peer is quarantined, with ${selector}`, {
        skip: !gateFaults.test(selector) && beyondGate,
      }, async (context) => {
        const plan = planRound(seed, index + 1, selectScenarios([selector]))
        const report = await checkRound(testbed, plan, (result) => judge(selector, result))
        context.diagnostic(report.summary)
        total.rounds += 1
        total.peerBytes += report.peerBytes
        if (report.failure !== undefined) assert.fail(`${report.summary}\n${report.failure}`)
      })
    }

    it('the images in use have their kept copies after all faults', async () => {
      assert.notEqual(testbed.workloads.length, 0)
      for (const { starling } of testbed.nodes) await waitAllKept(starling, testbed.workloads)
    })

    it('the pulls did not bypass the mirror', () => {
      assert.ok(total.peerBytes > total.rounds * 8 * 2 ** 20, `only ${total.peerBytes} bytes came from peers`)
    })
  })
