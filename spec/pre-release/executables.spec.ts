import assert from 'node:assert/strict'
import { mkdir, readdir } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { packProgram } from '../../lib/tools/cluster-installer/program.ts'
import { executableName, isHost, platforms } from '../../scripts/executables.ts'
import { builtBin } from '../support/built.ts'
import { namespaceNetwork, skipWithoutNamespaces } from '../support/cluster/namespaces.ts'
import { installExecutable } from '../support/executable.ts'
import { type ControlPlane, startControlPlane } from '../support/kube/control-plane.ts'
import { findKubernetes, type KubePrograms } from '../support/kube/programs.ts'
import { runToEnd } from '../support/processes.ts'
import { findProgram, skipWithout } from '../support/requirements.ts'
import { tempFolder } from '../support/temp-folder.ts'
import { mayFetch } from '../support/test-cache.ts'

const programs = await findKubernetes()
const skip =
  ('missing' in programs && programs.missing) ||
  skipWithoutNamespaces() ||
  (!mayFetch() && 'Node.js was not fetched')
const armRoot = '/usr/aarch64-linux-gnu'
const skipEmulation = skipWithout(
  'qemu-aarch64',
  `${armRoot}/lib/libstdc++.so.6`,
  `${armRoot}/lib/libatomic.so.1`,
)

describe("the plugin's executable", { skip }, () => {
  const undo = new AsyncDisposableStack()
  const tools = programs as KubePrograms
  let dir: string
  let control: ControlPlane

  before(async () => {
    dir = undo.use(await tempFolder('executables')).path
    await mkdir(join(dir, 'tmp'))
    const { hostAddress } = undo.use(await namespaceNetwork(1))
    control = undo.use(await startControlPlane(tools, join(dir, 'control'), hostAddress))
  })
  after(() => undo.disposeAsync())

  for (const platform of platforms.filter(({ os }) => os === 'linux'))
    it(`for ${platform.arch} plans the program of the package, and leaves no temporary file`, {
      skip: !isHost(platform) && (platform.arch === 'arm64' ? skipEmulation : 'needs an amd64 machine'),
    }, async () => {
      const PATH = await installExecutable(join(dir, platform.arch), tools, { platform })
      const env = {
        PATH,
        HOME: dir,
        TMPDIR: join(dir, 'tmp'),
        KUBECONFIG: control.kubeconfig,
        NODE_OPTIONS: '--require=/for/another/program.js',
      }
      // The default CPU model has pointer authentication, which is very slow to emulate.
      const emulator = [findProgram('qemu-aarch64') ?? '', '-cpu', 'cortex-a72', '-L', armRoot]
      const [file = '', ...start] = [...(isHost(platform) ? [] : emulator), join(PATH, executableName)]
      const args = [...start, 'install', '--dry-run=client']
      const { code, stdout, stderr } = await runToEnd(file, args, { cwd: dir, env, timeoutMs: 300_000 })
      assert.deepEqual([code, stderr], [0, ''])
      const { digest } = await packProgram(dirname(dirname(await builtBin())))
      assert.ok(stdout.includes(`digest: ${digest}`), stdout)
      assert.deepEqual(await readdir(env.TMPDIR), [])
    })
})
