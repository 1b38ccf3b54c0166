import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { PeerView } from '../../lib/core/ops-view.ts'
import { skipLab } from '../integration/containerd-lab.ts'
import { skipWithoutNamespaces } from '../support/cluster/namespaces.ts'
import { skipWithout } from '../support/requirements.ts'
import { registryLimitBytes } from './registry-limit.ts'
import { failuresOf, Scene, type Situation, type SituationResult } from './situations/scene.ts'
import { situations } from './situations/situations.ts'
import { startTestbed, type Testbed } from './testbed.ts'
import { excerptOf } from './timeline.ts'
import { registryViolations, violationsOf } from './verdict.ts'

const start = ({ testbed }: Situation) => startTestbed({ ...testbed, registryKind: 'token' })

/** Plays one round, in which no pull may fail and the registry may send only the situation's copies. */
async function check(testbed: Testbed, situation: Situation, more = (_: SituationResult): string[] => []) {
  const result = await new Scene(testbed, 'image').run(situation)
  const violations = [
    ...failuresOf(result).map(({ machine, error }) => `${machine} failed: ${error}`),
    ...registryViolations(result.registryBytes, registryLimitBytes(situation.copies, result.imageBytes)),
    ...more(result),
  ]
  assert.ok(violations.length === 0, [...violations, ...excerptOf(result.timeline)].join('\n'))
}

describe('with a registry that needs credentials', { skip: skipLab || skipWithoutNamespaces() }, () => {
  it("a leader's hung download delays neither its followers nor an unrelated image", async () => {
    const situation = situations['hung-leader']
    await using testbed = await start(situation)
    await check(testbed, situation, ({ comparisons, unrelated }) =>
      violationsOf([...comparisons, ...unrelated]),
    )
  })

  it('pulls without a registry wait for a holder with a limited upload rate', async () => {
    const situation = situations['limited-holder']
    await using testbed = await start(situation)
    await check(testbed, situation)
  })

  it("a metered node waits for its holder's link to return", async () => {
    const situation = situations['metered-outage']
    await using testbed = await start(situation)
    await check(testbed, situation)
  })

  it('a holder behind a round trip of one second is measured and serves a pull', {
    skip: skipWithout('ethtool'),
  }, async () => {
    const situation = situations['distant-holder']
    await using testbed = await start(situation)
    await check(testbed, situation)
    for (const { starling } of testbed.nodes.slice(1)) {
      const peers = await starling.ops<PeerView[]>('peers')
      const rttMs = peers.find(({ name }) => name === testbed.cluster.node(0).name)?.rttMs
      assert.ok((rttMs ?? 0) > 900, `${starling.name} measured ${rttMs} ms`)
    }
  })
})
