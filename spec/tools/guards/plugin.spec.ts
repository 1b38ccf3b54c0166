// The guards in the plugin's shell script. commands.spec.ts tests the programs that it calls.

import assert from 'node:assert/strict'
import { copyFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { pluginFile } from '../../support/fake-kubectl.ts'
import { runOrFail } from '../../support/processes.ts'
import { nothing, removal, startCluster } from './plugin-cluster.ts'
import { scratchDir } from './scene.ts'

for (const [options, code, expected] of [
  [['--yes'], 0, removal],
  [['--yes', '--dry-run'], 0, nothing],
  [[], 1, nothing],
] as const)
  it(`remove [${options}] without a terminal ${expected === removal ? 'deletes' : 'keeps'} the last copy`, async (t) => {
    const { plugin, changes } = await startCluster(t)
    assert.deepEqual([(await plugin('remove', 'app', ...options)).code, await changes()], [code, expected])
  })

for (const input of ['app', '--filename=/dev/null'])
  it(`spread ${input} passes --dry-run to the pod`, async (t) => {
    const { plugin, received } = await startCluster(t)
    await plugin('spread', input, '--dry-run')
    assert.ok((await received()).includes('--dry-run'))
  })

for (const [command, option] of [
  ['install', '--dry-run'],
  ['install', '--dry-run=client'],
  ['uninstall', '--dry-run'],
] as const)
  it(`${command} passes ${option} to the installer, and not to kubectl`, async (t) => {
    const dir = await scratchDir(t)
    await copyFile(pluginFile, join(dir, 'plugin'))
    await writeFile(join(dir, 'starling'), '#!/bin/sh\necho "$@"', { mode: 0o755 })
    const { stdout } = await runOrFail(join(dir, 'plugin'), [command, '--context', 'test', option])
    assert.equal(stdout, `installer ${command} --namespace=starling ${option} -- --context=test\n`)
  })
