import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { parseAllDocuments } from 'yaml'
import type { DaemonSetObject } from '../../lib/tools/cluster-installer/plan/objects.ts'
import { cleanupDaemonSet } from '../../lib/tools/cluster-installer/plan/task-pods.ts'
import { findOrFetch } from '../support/conda-programs.ts'
import { chart } from '../support/kube/chart.ts'
import { runOrFail } from '../support/processes.ts'
import { readPackageFile } from '../support/project.ts'

const helm = await findOrFetch('helm')

async function renderAgent(values: object): Promise<DaemonSetObject> {
  const program = { digest: '0'.repeat(64), parts: 1, version: readPackageFile().version }
  const input = JSON.stringify({ program, hostCAs: true, ...values })
  const args = ['template', 'starling', chart, '--values=-']
  const { stdout } = await runOrFail('path' in helm ? helm.path : '', args, { input })
  const objects = parseAllDocuments(stdout).map((document) => document.toJS())
  return objects.find((object) => object?.kind === 'DaemonSet')
}

/** The containers in the order of their start, each with its access to the host's root and to the program. */
function accessOf({ spec: { template } }: DaemonSetObject): string[] {
  const { initContainers = [], containers } = template.spec
  return [...initContainers, ...containers].map(({ name, securityContext, volumeMounts = [] }) => {
    const mounts = volumeMounts.filter((mount) => mount.mountPath === '/host' || mount.name === 'program')
    const granted = mounts.map((mount) => `${mount.readOnly ? 'reads' : 'writes'} ${mount.name}`)
    return [name, ...granted, ...(Object(securityContext).capabilities?.add ?? [])].join(', ')
  })
}

describe("the start of the chart's pod", { skip: 'missing' in helm && helm.missing }, () => {
  it('has one init container, whose access neither the agent nor a task gets', async () => {
    const agent = await renderAgent({})
    assert.deepEqual(accessOf(agent), [
      'host-cas, reads host, writes program, DAC_READ_SEARCH',
      'starling, reads program',
    ])
    const cleanup = cleanupDaemonSet(agent)
    assert.deepEqual(accessOf(cleanup), ['program, writes program', 'task, reads program', 'done'])
    assert.equal(cleanup.spec.template.spec.initContainers?.[0]?.args, undefined)
  })

  it("runs an operator's init container after the program is unpacked, and before the CAs are copied", async () => {
    assert.deepEqual(accessOf(await renderAgent({ extraInitContainers: [{ name: 'add-ca' }] })), [
      'program, writes program',
      'add-ca',
      'host-cas, reads host, reads program, DAC_READ_SEARCH',
      'starling, reads program',
    ])
  })
})
