import assert from 'node:assert/strict'
import { it } from 'node:test'
import { pluginFile } from '../../support/fake-kubectl.ts'
import { skipWithout } from '../../support/requirements.ts'
import { openTerminal } from '../cli/on-terminal.ts'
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
