import assert from 'node:assert/strict'
import { cp } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { namespaceNetwork, skipWithoutNamespaces } from '../support/cluster/namespaces.ts'
import { type ControlPlane, startControlPlane } from '../support/kube/control-plane.ts'
import { findKubernetes, type KubePrograms } from '../support/kube/programs.ts'
import { runOrFail, runToEnd } from '../support/processes.ts'
import { projectDir } from '../support/project.ts'
import { tempFolder } from '../support/temp-folder.ts'
import { mayFetch } from '../support/test-cache.ts'

const programs = await findKubernetes()
const skip =
  ('missing' in programs && programs.missing) ||
  skipWithoutNamespaces() ||
  (!mayFetch() && 'the dependencies were not fetched')

describe("the README's installation commands in a fresh clone", { skip }, () => {
  const undo = new AsyncDisposableStack()
  const tools = programs as KubePrograms
  let clone: string
  let control: ControlPlane

  function type(command: string) {
    const others = (process.env.PATH ?? '').split(':').filter((dir) => !dir.includes('node_modules'))
    const PATH = [dirname(tools.helm), ...others].join(':')
    const env = { ...process.env, PATH, KUBECONFIG: control.kubeconfig }
    return runToEnd('sh', ['-c', command], { cwd: clone, env, timeoutMs: 400_000 })
  }

  before(async () => {
    const dir = undo.use(await tempFolder('clone')).path
    clone = join(dir, 'starling')
    const { stdout } = await runOrFail('git', ['ls-files', '-z', '-co', '--exclude-standard'], {
      cwd: projectDir,
    })
    for (const path of stdout.split('\0').filter((path) => path !== '' && path !== 'node_modules'))
      await cp(join(projectDir, path), join(clone, path), { verbatimSymlinks: true })
    const { hostAddress } = undo.use(await namespaceNetwork(1))
    control = undo.use(await startControlPlane(tools, join(dir, 'control'), hostAddress))
  })
  after(() => undo.disposeAsync())

  it('print a plan', async () => {
    assert.equal((await type('npm ci')).code, 0)
    const { code, stdout, stderr } = await type(
      'bin/kubectl-starling install --dry-run=client --set hostCAs=false',
    )
    assert.deepEqual([code, stderr], [0, ''])
    assert.match(stdout, /digest: [0-9a-f]{64}/)
  })
})
