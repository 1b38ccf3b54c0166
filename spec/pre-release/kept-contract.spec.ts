import assert from 'node:assert/strict'
import { it } from 'node:test'
import { skipLab } from '../integration/containerd-lab.ts'
import { runBriefly } from '../integration/keep-lab.ts'
import { startRealContract } from '../mirror/access/histories/contract/real-world.ts'
import { runContractHistory } from '../mirror/access/histories/contract/run.ts'
import type { Step } from '../mirror/access/histories/contract/steps.ts'
import { describeFinding } from '../mirror/access/histories/run.ts'
import { editConfig } from '../support/cluster/joined-nodes.ts'
import { installed, withoutInstalled } from '../support/installed.ts'
import { releasedBin, skipWithoutReleased } from '../support/released.ts'

/** Version 0.8.0, the last one without kept copies. */
const release = '578d074b'

it('a node of 0.8.0 gets the newest kept build in an outage, and no private one', {
  skip: skipLab || skipWithoutReleased(release),
}, async () => {
  await using real = await startRealContract()
  const { lab } = real
  real.layout.hasSecondEntry = false
  lab.node(2).starling.bin = await releasedBin(release)
  await real.restart(2, () =>
    editConfig(lab.node(2).starling, (config) => ({ ...config, ...withoutInstalled, ...installed })),
  )
  const run = async (node: number, name: string) => (node < 2 ? runBriefly(lab.node(node), name) : undefined)
  // The released program reports every failure as "not found", so only its outcome is compared with the control.
  const pull: typeof real.pull = (node, name, hasCredentials, more) =>
    real.pull(node, name, hasCredentials, node === 2 ? { ...more, onError() {} } : more)
  for (const [seed, repository] of (['open/web', 'team/shop'] as const).entries()) {
    const name = { repository, tag: 'latest' }
    const steps: Step[] = [
      ...[0, 1].flatMap((build): Step[] => [
        { type: 'push', ...name, build },
        { type: 'pull', ...name, node: 0, hasCredentials: true },
        { type: 'evict', repository, build, node: 0 },
      ]),
      { type: 'registry', state: 'unreachable' },
      { type: 'restart', node: 1 },
      { type: 'pull', ...name, node: 2, hasCredentials: false },
      { type: 'pull', repository, build: 0, node: 2, hasCredentials: false },
    ]
    const finding = await runContractHistory(
      { ...real, run, pull },
      { seed, steps, checksPerStep: 0, runsContainers: true },
    )
    if (finding !== undefined) assert.fail(describeFinding('credentials', seed, finding))
  }
})
