import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { PeerView } from '../../lib/base/core/ops-view.ts'
import { skipLab } from '../integration/containerd-lab.ts'
import { skipWithoutNamespaces } from '../support/cluster/namespaces.ts'
import { measure } from '../support/limits.ts'
import { skipWithout } from '../support/requirements.ts'
import { hangMs, latenessOf, registryViolations, violationsOf } from './pull-limits.ts'
import { registryLimitBytes } from './registry-limit.ts'
import { failuresOf, Scene, type Situation, type SituationResult } from './situations/scene.ts'
import { situations } from './situations/situations.ts'
import { startTestbed, type Testbed } from './testbed.ts'
import { excerptOf } from './timeline.ts'

const start = ({ testbed }: Situation) => startTestbed({ ...testbed, registryKind: 'token' })

/** Plays one round, in which no pull may fail, and measures the registry's bytes against the situation's copies. */
async function check(
  testbed: Testbed,
  name: keyof typeof situations,
  more = (_: SituationResult): string[] => [],
) {
  const situation: Situation = situations[name]
  const result = await new Scene(testbed, 'image').run(situation)
  const atMost = registryLimitBytes(situation.copies, result.imageBytes)
  measure(`${name}: from the registry (bytes)`, result.registryBytes, { atMost })
  const violations = [
    ...failuresOf(result).map(({ machine, error }) => `${machine} failed: ${error}`),
    // Such a situation is decided by a setting or a timeout, not by a rate that depends on the CPU.
    ...(situation.copies === 0 ? registryViolations(result.registryBytes, atMost) : []),
    ...more(result),
  ]
  assert.ok(violations.length === 0, [...violations, ...excerptOf(result.timeline)].join('\n'))
}

describe('with a registry that needs credentials', { skip: skipLab || skipWithoutNamespaces() }, () => {
  it("a leader's hung download blocks neither its followers nor an unrelated image", async () => {
    await using testbed = await start(situations['hung-leader'])
    await check(testbed, 'hung-leader', ({ comparisons, unrelated }) => {
      measure(...latenessOf('hung-leader', [...comparisons, ...unrelated]))
      return violationsOf([...comparisons, ...unrelated], hangMs)
    })
  })

  it('pulls without a registry wait for a holder with a limited upload rate', async () => {
    await using testbed = await start(situations['limited-holder'])
    await check(testbed, 'limited-holder')
  })

  it("a metered node waits for its holder's link to return", async () => {
    await using testbed = await start(situations['metered-outage'])
    await check(testbed, 'metered-outage')
  })

  it('a holder behind a round trip of one second is measured and serves a pull', {
    skip: skipWithout('ethtool'),
  }, async () => {
    await using testbed = await start(situations['distant-holder'])
    await check(testbed, 'distant-holder')
    for (const { starling } of testbed.nodes.slice(1)) {
      const peers = await starling.ops<PeerView[]>('peers')
      const rttMs = peers.find(({ name }) => name === testbed.cluster.node(0).name)?.rttMs
      assert.ok((rttMs ?? 0) > 900, `${starling.name} measured ${rttMs} ms`)
    }
  })
})
