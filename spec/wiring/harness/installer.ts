// A cluster of two nodes for the commands of `kubectl starling`. spec/tools/guards tests their dry runs and prompts.

import assert from 'node:assert/strict'
import type { TestContext } from 'node:test'
import { StarlingError } from '../../../lib/base/core/errors.ts'
import { pausedLabel, pausedNodeName } from '../../../lib/tools/cluster-installer/plan/paused.ts'
import { FakeKubernetes, type Setup } from '../../tools/guards/fake-kubernetes.ts'

export const nodes = ['a', 'b']
export const agents = ['starling-a', 'starling-b']
export const empty = (setup?: Setup) => new FakeKubernetes({ nodes, ...setup })
export const installed = (setup?: Setup) => empty({ installedBy: 'helm', ...setup })
export const releaseOf = (cluster: FakeKubernetes) => cluster.helm.history().at(-1)
export const onBoth = (command: string) => nodes.map((node) => `${node}: ${command}`)

/** Runs a command with `--yes`, and returns its output. */
export async function run(
  t: TestContext,
  cluster: FakeKubernetes,
  line: string,
  exitCode = 0,
): Promise<string> {
  const { code, output } = await cluster.run(t, ...line.split(' '), '--yes')
  assert.equal(code, exitCode, output)
  return output
}

/** The operator presses Ctrl-C when the installer starts this command. */
export function interruptAt(cluster: FakeKubernetes, command: RegExp): void {
  cluster.intercept = (line) => void (command.test(line) && process.listeners('SIGINT').at(-1)?.('SIGINT'))
}

export function failAt(cluster: FakeKubernetes, command: RegExp): void {
  cluster.intercept = (line) => {
    if (command.test(line)) throw new StarlingError('INSTALL_FAILED', 'failed')
  }
}

export const patchPods = (cluster: FakeKubernetes, spec: object) =>
  cluster.kubectl([
    'patch',
    'daemonset',
    'starling',
    `--patch=${JSON.stringify({ spec: { template: { spec } } })}`,
  ])

export const patchOff = (cluster: FakeKubernetes) =>
  patchPods(cluster, { nodeSelector: { [pausedLabel]: 'true' } })

/** Makes the change of `kubectl starling pause`. */
export const pause = (cluster: FakeKubernetes) => patchPods(cluster, { nodeName: pausedNodeName })
