import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { pausedLabel, pausedNodeName } from '../../../lib/tools/cluster-installer/plan/paused.ts'
import { pods, startPauseCluster } from './pause-cluster.ts'

const paused = { placement: pausedNodeName }
const pausedByValue = { placement: `{"${pausedLabel}":"true"}` }
const withdrawal = ['create', 'delete']

describe("the plugin's script", () => {
  for (const [title, line, state, code, changes, warning] of [
    ['stops the agents, and then withdraws the mirror', 'pause', {}, 0, ['pause', ...withdrawal]],
    ['only withdraws in a paused cluster', 'pause', pausedByValue, 0, withdrawal],
    ['changes nothing in a dry run', 'pause --dry-run', {}, 0, []],
    ['changes nothing after a wrong option', 'pause --dryrun', {}, 2, [], /starling pause --help/],
    ['changes nothing for one node', 'pause --node n0', {}, 2, [], /starling pause --help/],
    ['changes nothing without its permission', 'pause', { denied: 'patch' }, 1, [], /\[PERMISSION_MISSING\]/],
    [
      'fails while the agents run',
      'pause --timeout=20ms',
      { paused: pods.healthy },
      1,
      ['pause'],
      /n0, n1: .*\[POD_FAILED\]/,
    ],
    [
      'does not wait for a dead node',
      'pause',
      { paused: 'unready 0 p1 n1 1 Terminating\n', nodes: 'n0 True\nn1 Unknown\n' },
      0,
      ['pause', ...withdrawal],
      /n1: .*\[NODE_SKIPPED\]/,
    ],
    [
      'names a node on which the withdrawal fails',
      'pause --timeout 0s',
      { tasks: pods.oneCrashing },
      0,
      ['pause', ...withdrawal],
      /^warning: n1: .*\[POD_FAILED\]/m,
    ],
    ['warns if it may not withdraw', 'pause', { denied: 'create' }, 0, ['pause'], /\[POD_REJECTED\]/],
    [
      'names the crashed pods of a version that cannot withdraw',
      'pause',
      { withdraws: '', running: pods.oneCrashing },
      0,
      ['pause'],
      /^warning: n1: .*\[POD_FAILED\]/m,
    ],
    ['first ends an interrupted withdrawal', 'resume', { ...paused, task: '' }, 0, ['delete', 'resume']],
    ['changes nothing in a dry run', 'resume --dry-run', paused, 0, []],
    ['warns that the chart value stays', 'resume', pausedByValue, 0, ['resume'], /\[CHANGED_OUTSIDE_HELM\]/],
    [
      'fails if a pod crashes',
      'resume --timeout=0s',
      { running: pods.oneCrashing },
      1,
      [],
      /n1: .*\[POD_FAILED\]/,
    ],
  ] as const)
    it(`${title} with ${line}`, async (t) => {
      const outcome = await (await startPauseCluster(t, state)).run(line)
      assert.deepEqual([outcome.code, outcome.changes], [code, changes], outcome.stderr)
      if (warning === undefined) assert.doesNotMatch(outcome.stderr, /warning/)
      else assert.match(outcome.stderr, warning)
    })
})
