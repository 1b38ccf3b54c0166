import assert from 'node:assert/strict'
import { mkdir, utimes, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { createContainerdWatch } from '../../../lib/adapters/containerd-config/containerd-watch.ts'
import { createConfig } from '../../../lib/base/config/create-config.ts'
import { startScripted } from '../../support/scripted-containerd.ts'
import { tempFolder } from '../../support/temp-folder.ts'

it('a running node detects when another tool breaks or repairs config_path', async () => {
  await using undo = new AsyncDisposableStack()
  const dir = undo.use(await tempFolder('cw')).path
  const socket = join(dir, 'c.sock')
  /** The check compares mtimes, and two writes within one clock tick have the same one. */
  const dated = (path: string, hour: number) => utimes(path, hour * 3600, hour * 3600)
  const containerd = await startScripted(socket)
  await dated(socket, 1)
  undo.defer(() => containerd.stop())
  containerd.state.version = 'v1.7.24'
  const cri = '[plugins."io.containerd.grpc.v1.cri"'
  const file = join(dir, 'config.toml')
  const good = `version = 2\nimports = ["conf.d/*.toml"]\n${cri}.registry]\nconfig_path = "/certs.d"\n`
  await writeFile(file, good)
  await dated(file, 2)
  const config = createConfig({
    node: { name: 'a' },
    store: { type: 'containerd', socket },
    certsDir: '/certs.d',
  })
  const watch = createContainerdWatch(() => config, file)
  await watch.start()
  undo.defer(() => watch.stop())
  const costly = async () => {
    await watch.look()
    return watch.lines().flatMap(({ code, cost }) => (cost === undefined ? [] : [`${code}: ${cost}`]))
  }
  // All files were written after containerd started.
  assert.deepEqual(await costly(), ['CONTAINERD_RESTART_REQUIRED: passed-by'])
  containerd.stop()
  const again = await startScripted(socket)
  await dated(socket, 3)
  undo.defer(() => again.stop())
  again.state.version = 'v1.7.24'
  assert.deepEqual(await costly(), [])

  await mkdir(join(dir, 'conf.d'))
  const dropIn = join(dir, 'conf.d', '99-nvidia.toml')
  await writeFile(dropIn, `version = 2\n${cri}.containerd]\ndefault_runtime_name = "nvidia"\n`)
  assert.deepEqual(await costly(), ['CONFIG_PATH_WRONG: passed-by'])
  await writeFile(dropIn, 'version = 2\n{{ no TOML }}\n')
  assert.deepEqual(await costly(), ['CONTAINERD_CONFIG_INVALID: passed-by'])
  again.stop()
  assert.deepEqual(
    await costly(),
    ['CONTAINERD_CONFIG_INVALID: passed-by'],
    'while it is away nothing is new',
  )
})
