import assert from 'node:assert/strict'
import { it } from 'node:test'
import { pausedNodeName } from '../../../lib/tools/cluster-installer/plan/paused.ts'
import { pluginFile } from '../../support/fake-kubectl.ts'
import { skipWithout } from '../../support/requirements.ts'
import { openTerminal } from '../cli/on-terminal.ts'
import { startPauseCluster } from './pause-cluster.ts'
import { nothing, removal, startCluster } from './plugin-cluster.ts'

for (const [keys, expected] of [
  ['y\n', removal],
  ['\n', nothing],
] as const)
  it(`remove ${expected === removal ? 'deletes' : 'keeps'} the last copy after ${JSON.stringify(keys)}`, {
    skip: skipWithout('script'),
  }, async (t) => {
    const { env, changes } = await startCluster(t)
    await using terminal = openTerminal(`'${pluginFile}' remove app`, env)
    await terminal.sees(/\[y\/N\]/)
    terminal.type(keys)
    await terminal.ended
    assert.deepEqual(await changes(), expected)
  })

for (const [command, placement] of [
  ['pause', ''],
  ['resume', pausedNodeName],
] as const)
  for (const [option, keys, isChanged] of [
    ['', 'y\n', true],
    ['', '\n', false],
    ['', 'not yet\n', false],
    ['', '\u0004', false],
    ['--yes', undefined, true],
  ] as const)
    it(`${command} ${isChanged ? 'proceeds' : 'changes nothing'} after ${option || JSON.stringify(keys)}`, {
      skip: skipWithout('script'),
    }, async (t) => {
      const { env, changes } = await startPauseCluster(t, { placement })
      await using terminal = openTerminal(`'${pluginFile}' ${command} ${option}`, env)
      if (keys !== undefined) {
        await terminal.sees(/\[y\/N\]/)
        terminal.type(keys)
      }
      await terminal.ended
      assert.equal((await changes())[0], isChanged ? command : undefined)
    })
