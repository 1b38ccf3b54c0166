import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { stringify } from 'yaml'
import { setConfigPath } from '../../lib/adapters/containerd-config/registry-change.ts'
import {
  defaultDropInDir,
  parseContainerdVersion,
} from '../../lib/adapters/containerd-config/running-containerd.ts'
import { initTrust } from '../../lib/cluster/trust/init.ts'
import { containerdAvailable, startContainerd } from '../support/containerd.ts'
import type { ContainerdRelease } from '../support/containerd-release.ts'
import { runToEnd } from '../support/processes.ts'
import { testedReleases } from '../support/scope.ts'
import { starlingBin } from '../support/starling-program.ts'
import { tempFolder } from '../support/temp-folder.ts'
import { effectOf } from './containerd-effect.ts'

const skip = containerdAvailable() ?? false
const releases = skip === false ? await testedReleases() : []
const old = '[plugins."io.containerd.grpc.v1.cri".registry'
const images = '[plugins."io.containerd.cri.v1.images".registry'
const folder = 'config_path = "CERTS"\n'
const mirrors = 'mirrors."docker.io"]\nendpoint = ["http://127.0.0.1:1"]\n'

/** Verifies, for each containerd version, the behaviour that the advice of `starling check` assumes. */
describe('a CRI pull', { skip }, () => {
  for (const release of releases) {
    const version = parseContainerdVersion(release.version ?? '') ?? [0, 0]
    const program = release.binDir === undefined ? 'containerd' : join(release.binDir, 'containerd')
    const configured = (file: string, certsDir: string) =>
      setConfigPath({ file, version, certsDir, dryRun: false })
    const test = (title: string, act: (release: ContainerdRelease) => Promise<void>) =>
      it(`with containerd ${release.series}: ${title}`, { skip: release.skip }, () => act(release))

    test('uses the mirror after starling configure --containerd has set config_path', async () => {
      const defaults = execFileSync(program, ['config', 'default'], { encoding: 'utf8' })
      // From 2.2, these import the machine's own directory, in which Starling would then write its drop-in.
      const own = defaults.replaceAll(defaultDropInDir, 'conf.d')
      for (const text of [own, 'version = 2\n', 'oom_score = 0\n']) {
        const { pull, criProblem } = await effectOf(release, text, configured)
        assert.deepEqual([pull, criProblem], ['asks the mirror', undefined], text.slice(0, 200))
      }
    })

    test('fails if both mirrors and config_path are set, and containerd reports the conflict', async () => {
      const { pull, criProblem } = await effectOf(release, `version = 2\n${old}]\n${folder}${old}.${mirrors}`)
      assert.equal(pull, 'is not served')
      assert.match(criProblem ?? '', /`mirrors` cannot be set when `config_path` is provided/)
    })

    test('reads both directories of config_path, or neither if it uses the transfer service', async () => {
      const two = folder.replace('CERTS', 'CERTS:/etc/docker/certs.d')
      const { pull } = await effectOf(release, `version = 2\n${old}]\n${two}`)
      assert.equal(pull, version[0] < 2 ? 'asks the mirror' : 'passes the mirror by')
      if (version[0] < 2) return
      // On Amazon's machine images, discard_unpacked_layers keeps both directories in use, but sharing requires it off.
      const amazon = `version = 3\n${images}]\n${two}[plugins."io.containerd.cri.v1.images"]\ndiscard_unpacked_layers = true\n`
      assert.equal((await effectOf(release, amazon)).pull, 'asks the mirror')
      const kept = amazon.replace('= true', '= false')
      assert.equal((await effectOf(release, kept)).pull, 'passes the mirror by')
      assert.equal((await effectOf(release, amazon, configured)).pull, 'asks the mirror')
    })
  }
})

it('starling configure --containerd, check and cleanup guide a first setup and restore the original files', {
  skip,
}, async () => {
  await using undo = new AsyncDisposableStack()
  const dir = undo.use(await tempFolder('cli')).path
  await initTrust({ dir: join(dir, 'trust'), nodes: [{ name: 'h', addresses: ['127.0.0.1'] }] })
  const containerd = await startContainerd({ dir: join(dir, 'cd') })
  undo.defer(() => containerd.kill())
  const text = 'version = 2\n# as it came\n[plugins."io.containerd.grpc.v1.cri"]\n  sandbox_image = "p"\n'
  const file = join(dir, 'containerd.toml')
  const config = { node: { name: 'h' }, store: { type: 'containerd', socket: containerd.socket } }
  const places = { trust: { dir: 'trust/h' }, certsDir: 'certs.d', registries: 'registries.yaml' }
  await writeFile(join(dir, 'config.yaml'), stringify({ ...config, ...places, ops: { socket: 'ops.sock' } }))
  await writeFile(join(dir, 'registries.yaml'), 'mirrors:\n  docker.io: {}\n')
  await writeFile(file, text)
  const starling = (...words: readonly string[]) => {
    const files = ['--config', join(dir, 'config.yaml'), '--containerd-config', file]
    return runToEnd(process.execPath, [starlingBin, ...words, ...files])
  }
  const verdict = async () =>
    /^config_path of CRI .*/m.exec((await starling('check')).stdout)?.[0].replaceAll(/ +/g, ' ')

  await writeFile(file, text.replace(/$/, '  registry.config_path = "/srv/certs.d"\n'))
  const elsewhere = await starling('configure', '--containerd')
  assert.match(elsewhere.stderr, /config_path is \/srv\/certs\.d, .*; set certsDir to \/srv\/certs\.d in \//)
  assert.ok(!(await readdir(dir)).includes('certs.d'), 'something was written before')
  await writeFile(file, text)

  const first = await starling('configure')
  assert.match(
    first.stderr,
    /containerd is not configured correctly for the mirror in .*certs\.d; run starling configure --containerd/,
  )
  assert.match((await verdict()) ?? '', /^config_path of CRI wrong .*\(CONFIG_PATH_WRONG\)/)
  assert.match((await starling('check')).stdout, /^ +config_path = ".*certs\.d"$/m)
  assert.equal((await starling('configure', '--containerd', '--check')).code, 1)
  assert.equal(await readFile(file, 'utf8'), text)

  assert.match((await starling('configure', '--containerd')).stderr, /restart containerd/)
  assert.match((await verdict()) ?? '', /\(CONTAINERD_RESTART_REQUIRED\)/)
  await containerd.restart()
  assert.match((await verdict()) ?? '', /^config_path of CRI ok/)

  assert.match((await starling('cleanup')).stderr, /original configuration restored; restart containerd/)
  assert.equal(await readFile(file, 'utf8'), text)
  assert.ok(!(await readdir(dir)).some((name) => /kept|certs/.test(name)))
})
