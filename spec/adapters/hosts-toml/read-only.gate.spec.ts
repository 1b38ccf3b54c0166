import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { existsSync } from 'node:fs'
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { parseConfig } from '../../../lib/base/config/config-file.ts'
import { initTrust } from '../../../lib/cluster/trust/init.ts'
import { assertMentions } from '../../support/errors.ts'
import { eventually } from '../../support/eventually.ts'
import { runToEnd } from '../../support/processes.ts'
import { projectDir } from '../../support/project.ts'
import { skipWithout } from '../../support/requirements.ts'
import { starlingBin } from '../../support/starling-program.ts'
import { tempFolder } from '../../support/temp-folder.ts'

describe('certs.d on a read-only file system', () => {
  it('is reported at any path depth, and a writable mount fixes it', {
    skip: skipWithout('root', 'unshare', 'mount'),
  }, async () => {
    await using folder = await tempFolder('ro')
    const etc = join(folder.path, 'etc')
    await mkdir(join(etc, 'open'), { recursive: true })
    await initTrust({ dir: join(folder.path, 'trust'), nodes: [{ name: 'h', addresses: ['127.0.0.1'] }] })
    await writeFile(join(folder.path, 'registries.yaml'), 'mirrors: {docker.io: }\n')
    const configure = async (certsDir: string) => {
      const file = join(folder.path, 'config.yaml')
      await writeFile(file, `trust: {dir: trust/h}\nregistries: registries.yaml\ncertsDir: ${certsDir}\n`)
      const steps = [
        `mount --bind ${etc} ${etc}`,
        `mount --bind ${etc}/open ${etc}/open`,
        `mount -o remount,ro,bind ${etc}`,
        `${process.execPath} ${starlingBin} configure --config ${file}`,
      ]
      return runToEnd('unshare', ['--mount', 'sh', '-c', steps.join(' && ')])
    }
    for (const certsDir of ['etc/certs.d', 'etc/containerd/certs.d']) {
      const { code, stderr } = await configure(certsDir)
      assert.equal(code, 2, stderr)
      assertMentions(stderr, 'certs.d: ', 'EROFS', 'ReadWritePaths')
    }
    // As in a pod, host paths outside the mount cannot be checked, so layers are kept.
    await mkdir(join(etc, 'open', 'docker.io'))
    const files = '[host."https://cache.test"]\nca = ["/etc/company.pem", "gone.pem"]\n'
    await writeFile(join(etc, 'open', 'docker.io', 'hosts.toml'), files)
    const { code, stderr, stdout } = await configure('etc/open')
    assert.equal(code, 0, stderr)
    assert.match(stdout, /^docker\.io +written$/m)
    const written = await readFile(join(etc, 'open', 'docker.io', 'hosts.toml'), 'utf8')
    assert.match(written, /^ca = "\/etc\/company\.pem" #/m)
  })

  it('restarts a pod whose writable mount the host has deleted', {
    skip: skipWithout('root', 'unshare', 'mount'),
  }, async (t) => {
    await using folder = await tempFolder('mount')
    const [etc, file] = [join(folder.path, 'etc'), join(folder.path, 'config.yaml')]
    const certsDir = join(etc, 'certs.d')
    await initTrust({ dir: join(folder.path, 'trust'), nodes: [{ name: 'h', addresses: ['127.0.0.1'] }] })
    await writeFile(
      join(folder.path, 'registries.yaml'),
      'configs: {r.test: {tls: {insecure_skip_verify: true}}}\n',
    )
    await writeFile(
      file,
      `{node: {name: h}, trust: {dir: trust/h}, registries: registries.yaml, certsDir: ${certsDir}, manageHosts: true, dataDir: data, ops: {socket: ops.sock}, store: {type: oci-layout, path: store}}`,
    )
    // The chart's mounts. Nothing is mirrored, so the node opens no port.
    const steps = [
      `mount --bind ${etc} ${etc}`,
      `mount --bind ${certsDir} ${certsDir}`,
      `mount -o remount,ro,bind ${etc}`,
      `KUBERNETES_SERVICE_HOST=127.0.0.1 exec ${process.execPath} ${starlingBin} agent --config ${file}`,
    ]
    for (const _ of ['first container', 'second container']) {
      await mkdir(certsDir, { recursive: true })
      const pod = spawn('unshare', ['--mount', '--net', 'sh', '-c', steps.join(' && ')], { stdio: 'ignore' })
      t.after(() => pod.kill('SIGKILL'))
      await eventually(() => existsSync(join(certsDir, 'r.test/hosts.toml')), { timeoutMs: 120_000 })
      await rm(certsDir, { recursive: true, maxRetries: 5 })
      await eventually(() => pod.exitCode === 0, { timeoutMs: 60_000 })
    }
  })

  it('the systemd unit allows writes to the default directory', async () => {
    const unit = await readFile(join(projectDir, 'deploy', 'starling.service'), 'utf8')
    const [, folders = ''] = /^ReadWritePaths=(.*)$/m.exec(unit) ?? []
    const { certsDir } = parseConfig('{}', 'c.yaml', { hostname: 'h' })
    const isOpen = folders.split(' ').some((path) => certsDir.startsWith(path.replace(/^-/, '')))
    assert.ok(isOpen, folders)
  })
})
