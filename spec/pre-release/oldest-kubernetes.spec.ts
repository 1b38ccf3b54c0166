import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { parse } from 'yaml'
import { namespaceNetwork, skipWithoutNamespaces } from '../support/cluster/namespaces.ts'
import { findOrFetch } from '../support/conda-programs.ts'
import { chart, inStarling } from '../support/kube/chart.ts'
import { type ControlPlane, startControlPlane } from '../support/kube/control-plane.ts'
import { findKubernetes } from '../support/kube/programs.ts'
import { tempFolder } from '../support/temp-folder.ts'

const programs = await findKubernetes()
const server = 'missing' in programs ? programs : await findOrFetch('oldest-kube-apiserver')
const skip = ('missing' in server && server.missing) || skipWithoutNamespaces()
const release = ['starling', chart, ...inStarling, '--set', 'image.repository=localhost/starling']

describe('the API server of the oldest supported Kubernetes', { skip }, () => {
  const undo = new AsyncDisposableStack()
  let control: ControlPlane

  before(async () => {
    if ('missing' in programs || 'missing' in server) return
    const { path } = undo.use(await tempFolder('old'))
    const { hostAddress } = undo.use(await namespaceNetwork(1))
    control = undo.use(
      await startControlPlane({ ...programs, 'kube-apiserver': server.path }, path, hostAddress),
    )
    await control.kubectl('create', 'namespace', 'starling')
  })
  after(() => undo.disposeAsync())

  it("is the chart's minimum", async () => {
    const { gitVersion } = JSON.parse(await control.kubectl('get', '--raw', '/version'))
    const { kubeVersion } = parse(readFileSync(join(chart, 'Chart.yaml'), 'utf8'))
    assert.equal(kubeVersion, `>=${/\d+\.\d+/.exec(gitVersion)?.[0]}.0-0`)
  })

  it('knows every field of every preset, including the hooks', async () => {
    for (const file of globSync(join(chart, 'presets', '*.yaml')))
      await control.apply(
        await control.helm('template', ...release, '--values', file),
        ...inStarling,
        '--dry-run=server',
        '--validate=true',
      )
  })

  // There is no kubelet to run a hook.
  it('installs, upgrades, rolls back and uninstalls the chart, but refuses the startup taint', async () => {
    const daemonSets = () => control.kubectl('get', 'daemonsets', ...inStarling, '-o=jsonpath={..generation}')
    await control.helm('install', ...release, '--no-hooks')
    await control.helm('upgrade', ...release, '--no-hooks', '--set', 'ports.p2p=5011')
    await assert.rejects(control.helm('upgrade', ...release, '--set', 'startupTaint=true'), /1\.30/)
    await control.helm('rollback', 'starling', ...inStarling, '--no-hooks')
    assert.equal(await daemonSets(), '3')
    await control.helm('uninstall', 'starling', ...inStarling, '--no-hooks')
    assert.equal(await daemonSets(), '')
  })
})
