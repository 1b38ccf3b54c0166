import assert from 'node:assert/strict'
import { mkdir, utimes, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { containerdCheck } from '../../../lib/adapters/containerd-config/containerd-check.ts'
import { tempFolder } from '../../support/temp-folder.ts'

it('reports two directories in config_path even if containerd is unreachable', async () => {
  await using folder = await tempFolder('cc')
  const file = join(folder.path, 'config.toml')
  const registry = "[plugins.'io.containerd.cri.v1.images'.registry]\n"
  await writeFile(
    file,
    `version = 3\n${registry}config_path = '/etc/containerd/certs.d:/etc/docker/certs.d'\n`,
  )
  const socket = join(folder.path, 'none.sock')
  const found = await containerdCheck({ socket, certsDir: '/etc/containerd/certs.d', file })
  const line = found.find(({ what }) => what === 'config_path of CRI')
  assert.equal(line?.code, 'CONFIG_PATH_WRONG')
  assert.match(line.detail, /certs\.d:\/etc\/docker/)
})

it('names the drop-in that containerd loads by default, if its mirrors need a conversion', async () => {
  await using folder = await tempFolder('cc')
  const [file, dropInDir] = [join(folder.path, 'config.toml'), join(folder.path, 'conf.d')]
  await writeFile(file, 'version = 3\n')
  await mkdir(dropInDir)
  await writeFile(join(dropInDir, '1.toml'), "[plugins.'io.containerd.cri.v1.images'.registry.mirrors.a]\n")
  const [line] = await containerdCheck(
    { socket: join(folder.path, 'none.sock'), certsDir: '/certs.d', file },
    { version: [2, 4], criProblem: undefined, dropInDir },
  )
  assert.equal(line?.code, 'MIRRORS_CONFLICT')
  assert.ok(line.detail.includes(`from-containerd ${dropInDir}/1.toml`), line.detail)
})

for (const [minor, importVersion, isLoaded, verdict] of [
  [3, 4, false, 'CONTAINERD_CONFIG_INVALID'],
  [4, 4, false, 'CONTAINERD_RESTART_REQUIRED'],
  [4, 4, true, 'ok'],
  [9, 5, true, 'ok'],
] as const) {
  const when = isLoaded ? 'before' : 'after'
  it(`a version ${importVersion} import, added to a version 3 file ${when} containerd 2.${minor} started: ${verdict}`, async () => {
    await using folder = await tempFolder('cc')
    const [file, socket] = [join(folder.path, 'config.toml'), join(folder.path, 'socket')]
    const registry = "[plugins.'io.containerd.cri.v1.images'.registry]\nconfig_path = '/certs.d'\n"
    await writeFile(file, 'version = 3\nimports = ["more.toml"]\n')
    await writeFile(join(folder.path, 'more.toml'), `version = ${importVersion}\n${registry}`)
    await writeFile(socket, '')
    if (!isLoaded) await utimes(socket, 1, 1)
    const lines = await containerdCheck(
      { socket, certsDir: '/certs.d', file },
      { version: [2, minor], criProblem: undefined },
    )
    const line = lines.find(({ what }) => what === 'config_path of CRI')
    assert.equal(line?.code ?? line?.verdict, verdict)
  })
}
