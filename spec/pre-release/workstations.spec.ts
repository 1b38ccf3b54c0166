import assert from 'node:assert/strict'
import { cp, mkdir, rm, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { namespaceNetwork, skipWithoutNamespaces } from '../support/cluster/namespaces.ts'
import { type ControlPlane, startControlPlane } from '../support/kube/control-plane.ts'
import { findKubernetes, type KubePrograms } from '../support/kube/programs.ts'
import { fetchNode } from '../support/node-versions.ts'
import { runOrFail, runToEnd } from '../support/processes.ts'
import { projectDir } from '../support/project.ts'
import { tempFolder } from '../support/temp-folder.ts'
import { mayFetch } from '../support/test-cache.ts'

const programs = await findKubernetes()
const skip =
  ('missing' in programs && programs.missing) ||
  skipWithoutNamespaces() ||
  (!mayFetch() && 'Node.js was not fetched')

describe("the README's installation commands in a fresh clone", { skip }, () => {
  const undo = new AsyncDisposableStack()
  const tools = programs as KubePrograms
  let clone: string
  let control: ControlPlane

  async function type(version: string, command: string) {
    const node = dirname(await fetchNode(process.arch, version))
    const others = (process.env.PATH ?? '').split(':').filter((dir) => !dir.includes('node_modules'))
    const PATH = [node, join(clone, '..', 'bin'), dirname(tools.helm), ...others].join(':')
    const env = { ...process.env, PATH, KUBECONFIG: control.kubeconfig, NODE_USE_SYSTEM_CA: '1' }
    return runToEnd('sh', ['-c', command], { cwd: clone, env, timeoutMs: 400_000 })
  }
  const plan = (version: string) =>
    type(version, 'bin/kubectl-starling install --dry-run=client --set hostCAs=false')

  async function assertPlans(version: string): Promise<void> {
    const { code, stdout, stderr } = await plan(version)
    assert.deepEqual([code, stderr], [0, ''])
    assert.match(stdout, /digest: [0-9a-f]{64}/)
  }

  async function assertRefuses(version: string): Promise<void> {
    const { code, stderr } = await plan(version)
    assert.equal(code, 1)
    assert.match(stderr, /^starling: .*Node\.js.*\n$/)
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

  it('name the fix on Linux with the last Node.js that is too old', async () => {
    assert.equal((await type('20.18.0', 'npm ci')).code, 0)
    await assertRefuses('20.18.0')
  })

  it('work on Linux with the oldest Node.js that the README names', async () => {
    assert.equal((await type('20.19.0', 'npm ci')).code, 0)
    await assertPlans('20.19.0')
  })

  describe('without the Node.js from npm, as on macOS,', () => {
    before(async () => {
      await rm(join(clone, 'node_modules', `node-linux-${process.arch}`), { recursive: true })
      await mkdir(join(clone, '..', 'bin'))
      await writeFile(join(clone, '..', 'bin', 'uname'), '#!/bin/sh\necho arm64\n', { mode: 0o755 })
    })

    it('name the fix on Node.js 20', () => assertRefuses('20.19.0'))
    it('work on the oldest supported Node.js 24', () => assertPlans('24.5.0'))
  })
})
