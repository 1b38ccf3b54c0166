import assert from 'node:assert/strict'
import { it } from 'node:test'
import { pluginFile } from '../../support/fake-kubectl.ts'
import { skipWithout } from '../../support/requirements.ts'
import { openTerminal } from '../cli/on-terminal.ts'
import { startPauseCluster } from './pause-cluster.ts'

for (const [command, pausedBy] of [
  ['pause', ''],
  ['resume', 'command'],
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
      const { env, changes } = await startPauseCluster(t, { pausedBy })
      await using terminal = openTerminal(`'${pluginFile}' ${command} ${option}`, env)
      if (keys !== undefined) {
        await terminal.sees(/\[y\/N\]/)
        terminal.type(keys)
      }
      await terminal.ended
      assert.equal((await changes())[0], isChanged ? command : undefined)
    })

for (const indentation of [0, 2, 4])
  it(`pause names what it would break, from JSON with an indentation of ${indentation}`, {
    skip: skipWithout('kubectl'),
  }, async (t) => {
    const problems = [
      { code: 'DISK_LOW', message: 'unrelated' },
      { code: 'REGISTRY_UNREACHABLE', message: 'a pull needs an image that is listed as available offline' },
      {
        code: 'OUTAGE_DECLARED',
        registry: 'declared.test',
        further: [{ registry: 'down.test' }, { registry: 'second.test' }],
      },
    ]
    const upstreams = [
      { registry: 'down.test', state: 'down' },
      { registry: 'proxied.test', state: 'containerd-only' },
    ]
    const { run } = await startPauseCluster(t, {
      health: JSON.stringify({ upstreams, nodes: [{ problems }, {}, { problems }] }, undefined, indentation),
      imports: JSON.stringify({ imports: [{ name: 'app:1' }, { name: 'app:2' }] }, undefined, indentation),
      config:
        'blockedRegistries:\n- blocked.test\nbootstrap:\n- unrelated\nretainLayers: true\ntransfer:\n  lazyPulls: true\n',
    })
    const { stderr } = await run('pause --dry-run')
    assert.match(
      stderr,
      /^.*also of the images that peers hold: down\.test, declared\.test, second\.test\n.* app:1, app:2\n.*: blocked\.test\n.*\n.*\n$/,
    )
  })

it('pause warns that a missing or incomplete report shows nothing', {
  skip: skipWithout('kubectl'),
}, async (t) => {
  const { run } = await startPauseCluster(t, {
    health: '{"nodes": [{"problems": [',
    imports: '',
    config: 'disable-default-endpoint: true\n',
  })
  const { stderr } = await run('pause --dry-run')
  assert.match(stderr, /^.*no pod reports .*\n.*no pod lists .*\n.*: every mirrored registry\n$/)
})

it('pause changes nothing after Ctrl-C at its prompt, and exits as a shell expects', {
  skip: skipWithout('script'),
}, async (t) => {
  const { env, changes } = await startPauseCluster(t)
  await using terminal = openTerminal(`trap : INT; '${pluginFile}' pause; echo "exit $?"`, env)
  await terminal.sees(/\[y\/N\]/)
  terminal.type('\u0003')
  assert.match(await terminal.ended, /exit 130\n$/)
  assert.deepEqual(await changes(), [])
})
