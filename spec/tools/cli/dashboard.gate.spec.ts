import assert from 'node:assert/strict'
import { once } from 'node:events'
import { join } from 'node:path'
import { it } from 'node:test'
import { createOpsServer } from '../../../lib/node/ops/server.ts'
import { fakeNodeView } from '../../node/ops/fake-node-view.ts'
import { recordingLog } from '../../node/ops/recording-log.ts'
import { assertMentions } from '../../support/errors.ts'
import { eventually } from '../../support/eventually.ts'
import { endBy, startOwned } from '../../support/processes.ts'
import { starlingBin } from '../../support/starling-program.ts'
import { tempFolder } from '../../support/temp-folder.ts'
import { runCli } from './run-cli.ts'

it('starling dashboard prints a working URL and an SSH tunnel command, and exits on Ctrl-C', async () => {
  await using folder = await tempFolder('dashboard')
  const socket = join(folder.path, 'ops.sock')
  const missing = await runCli('dashboard', '--socket', socket)
  assert.deepEqual([missing.code, missing.stdout], [3, ''])
  assertMentions(missing.stderr, socket)

  const node = createOpsServer({ view: fakeNodeView(), socket, log: recordingLog() })
  await node.start()
  try {
    const child = startOwned(process.execPath, [starlingBin, 'dashboard', '--socket', socket], {
      stdio: ['ignore', 'pipe', 'inherit'],
    })
    let text = ''
    child.stdout?.on('data', (part) => {
      text += part
    })
    const [, url = '', port] = await eventually(
      () => /(http:\/\/127\.0\.0\.1:(\d+)\/\?token=\S+)[\s\S]*ssh.*\n/.exec(text),
      { timeoutMs: 20_000, what: 'the address' },
    )
    assert.ok(text.includes(`ssh -N -L ${port}:127.0.0.1:${port} `), text)
    assert.equal((await fetch(url)).status, 200)
    const taken = await runCli('dashboard', '--socket', socket, '--port', String(port))
    assert.notEqual(taken.code, 0)
    assertMentions(taken.stderr, '--port', `127.0.0.1:${port}`)
    child.kill('SIGINT')
    assert.deepEqual(await once(child, 'exit'), [0, null])
  } finally {
    await node.stop()
  }
})

it('in a pod, starling dashboard prints the kubectl command and replaces an abandoned or killed dashboard', async (test) => {
  await using folder = await tempFolder('dashboard')
  const socket = join(folder.path, 'ops.sock')
  const node = createOpsServer({ view: fakeNodeView(), socket, log: recordingLog() })
  await node.start()
  test.after(() => node.stop())
  const env = { ...process.env, STARLING_POD_NAME: 'starling-x', STARLING_POD_NAMESPACE: 'mirrors' }
  async function open(wantedPort: string) {
    const args = [starlingBin, 'dashboard', '--socket', socket, '--port', wantedPort]
    const child = startOwned(process.execPath, args, { stdio: ['ignore', 'pipe', 'ignore'], env })
    test.after(() => endBy(child, 'SIGKILL'))
    const text = String(await eventually(() => child.stdout?.read(), { timeoutMs: 20_000 }))
    const [, port = '', url = ''] =
      /kubectl port-forward -n mirrors pod\/starling-x (\d+)\n.*(http:\S+)/s.exec(text) ?? []
    assert.equal((await fetch(url)).status, 200)
    return { child, port }
  }
  const first = await open('0')
  const second = await open(first.port)
  await eventually(() => first.child.exitCode === 0)
  await endBy(second.child, 'SIGKILL')
  await open(first.port)
})
