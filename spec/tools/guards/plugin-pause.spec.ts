import assert from 'node:assert/strict'
import { once } from 'node:events'
import { describe, it } from 'node:test'
import { eventually } from '../../support/eventually.ts'
import { pluginFile } from '../../support/fake-kubectl.ts'
import { startOwned } from '../../support/processes.ts'
import { pods, startPauseCluster } from './pause-cluster.ts'

const paused = { pausedBy: 'command' } as const
const pausedByValue = { pausedBy: 'value' } as const
const withdrawal = ['create', 'delete']

describe('the plugin', () => {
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
      { paused: ['absent', 'Terminating'], deadNode: 'n1' },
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
      { withdraws: false, running: pods.oneCrashing },
      0,
      ['pause'],
      /^warning: n1: .*\[POD_FAILED\]/m,
    ],
    ['first ends an interrupted withdrawal', 'resume', { ...paused, hasTask: true }, 0, ['delete', 'resume']],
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

it('pause and resume print their plans and results', async (t) => {
  const { run } = await startPauseCluster(t)
  assert.match(
    (await run('pause')).stdout,
    /^Context: .*\n\nplan: +pause Starling 1\.0\.0 in the namespace starling\npods: +all stop.*\nkeeps: .*\n\nStopped .*\n.* kubectl starling resume\n$/,
  )
  assert.match(
    (await run('resume')).stdout,
    /^Context: .*\n\nplan: +resume Starling 1\.0\.0 .*\npods: +all start\n\nStarling is ready on 2 of 2 nodes\.\n$/,
  )
})

it('pause deletes its temporary pods after Ctrl-C', async (t) => {
  const { env, changes } = await startPauseCluster(t, { tasks: pods.oneCrashing })
  const child = startOwned(pluginFile, ['pause'], { env })
  child.ref()
  await eventually(() => /Nodes checked/.test(String(child.stderr?.read())))
  child.kill('SIGINT')
  assert.deepEqual([(await once(child, 'exit'))[0], await changes()], [130, ['pause', ...withdrawal]])
})
