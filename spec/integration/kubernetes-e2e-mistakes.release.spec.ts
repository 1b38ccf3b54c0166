// A check that cannot fail proves nothing, so these tests interrupt the suite or give it a wrong installation.

import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { namespaces, registryPorts } from '../e2e/names.ts'
import { eventually } from '../support/eventually.ts'
import { eksLayout } from '../support/kube/layouts.ts'
import { type E2eLab, only, skip, startE2eLab } from './kubernetes/e2e-lab.ts'

const layout = eksLayout(3)

describe('the acceptance suite on a containerd that discards layers', { skip }, () => {
  let lab: E2eLab
  const firstNode = () => lab.cluster.machines[0] ?? assert.fail()
  before(async () => {
    lab = await startE2eLab(layout, 2)
  })
  after(() => lab?.[Symbol.asyncDispose]())

  it('cleans up after Ctrl-C during the rollout', async (test) => {
    const hasAgents = () =>
      lab.cluster.control.kubectl('get', 'daemonset/starling', '-n', namespaces.starling)
    const result = await lab.run(test, only('peer'), async (step, interrupt) => {
      if (step === 'prepare') await eventually(hasAgents, { timeoutMs: 300_000, intervalMs: 2000 })
      // The later signals arrive during the cleanup.
      if (step !== 'clean-up') interrupt()
    })
    assert.deepEqual(result, {
      code: 130,
      ok: ['prepare', 'clean-up'],
      FAIL: [],
      skip: ['install', 'peer', 'uninstall'],
    })
  })

  it('fails if a private image is public, the registry is blocked, or a hosts.toml differs afterwards', async (test) => {
    const [open, guarded] = Object.values(registryPorts).map((port) => `${firstNode().address}:${port}`)
    const values = `--set=public.repositories={${guarded}},config.blockedRegistries={${open}}`
    const dir = `${layout.configDir}/certs.d/other.test`
    const { code, FAIL } = await lab.run(test, [values, ...only('private', 'pause')], async (step) => {
      if (step === 'install')
        await firstNode().type('sh', '-c', `mkdir ${dir}; echo '[host]' >${dir}/hosts.toml`)
    })
    assert.deepEqual([code, FAIL], [1, ['private', 'pause', 'uninstall']])
  })

  it('fails without retainLayers', async (test) => {
    const { code, FAIL } = await lab.run(test, ['--set=retainLayers=false', ...only('peer', 'repair')])
    assert.deepEqual([code, FAIL], [1, ['peer', 'repair']])
  })
})
