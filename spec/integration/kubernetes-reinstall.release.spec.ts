import assert from 'node:assert/strict'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { keptNamespace } from '../../lib/base/core/kept-image.ts'
import { eventually } from '../support/eventually.ts'
import {
  allShare,
  chart,
  clusterValues,
  inStarling,
  installChart,
  provideStarling,
} from '../support/kube/chart.ts'
import { type KubeCluster, registryName, runPod, startKubernetes } from '../support/kube/cluster.ts'
import { pushImage, sleepingImage } from '../support/kube/images.ts'
import { findKubernetes } from '../support/kube/programs.ts'
import { openWorkstation } from '../support/kube/workstation.ts'
import { extractCommit, lastRelease, skipWithoutCommit } from '../support/released.ts'
import { dataOn, heldOn } from './kubernetes/node-remains.ts'

const programs = await findKubernetes()
const skip = 'missing' in programs ? programs.missing : skipWithoutCommit(lastRelease)
const waiting = { timeoutMs: 180_000, intervalMs: 1000 }
const image = `${registryName}/team/job:1`

describe('the kept copies of a Helm release', { skip }, () => {
  let cluster: KubeCluster
  let notes: string
  const onNodes = (script: string) =>
    Promise.all(cluster.machines.map((node) => node.type('sh', '-c', script)))
  const copies = () => onNodes(`ctr -n ${keptNamespace} images ls -q | grep team/job:starling-kept || true`)
  const uninstall = () =>
    cluster.control.helm('uninstall', 'starling', ...inStarling, '--wait', '--cascade=foreground')

  before(async () => {
    if ('missing' in programs) return
    cluster = await startKubernetes(programs, 2)
    await onNodes(`cp ${join(cluster.dir, 'ca.crt')} /etc/ssl/certs/ca-certificates.crt`)
    await provideStarling(cluster)
    await pushImage(cluster.registry, 'team/job:1', await sleepingImage('job'))
  })
  after(() => cluster?.[Symbol.asyncDispose]())

  it("have no hook after an upgrade that reuses the values of the last release's chart", async () => {
    const { helm } = cluster.control
    const released = join(cluster.dir, 'released')
    await extractCommit(lastRelease, released, 'deploy')
    const words = [...inStarling, '--create-namespace', '--set=paused=true', ...clusterValues(cluster)]
    await helm('install', 'starling', join(released, 'deploy/helm/starling'), ...words)
    await helm('upgrade', 'starling', chart, ...inStarling, '--reuse-values', '--set=paused=false')
    assert.doesNotMatch(await helm('get', 'hooks', 'starling', ...inStarling), /delete\b(?!-policy)/)
    await allShare(cluster)
  })

  it('outlast helm uninstall, and start their image in a new installation without the registry', async () => {
    const [first = assert.fail()] = cluster.machines
    await runPod(cluster, 'job', { image, on: first })
    await eventually(async () => (await copies()).every(Boolean), waiting)
    await cluster.control.kubectl('delete', 'pod', 'job')
    await onNodes(`for id in $(ctr -n k8s.io images ls | awk '/team.job/ {print $3}'); do
      ctr -n k8s.io images ls | awk -v id=$id '$3 == id {print $1}' | xargs -r ctr -n k8s.io images rm --sync; done`)
    await cluster.registry.stop()
    const kept = await copies()

    await uninstall()
    assert.deepEqual(await copies(), kept)
    notes = await installChart(cluster)
    await allShare(cluster)
    for (const on of cluster.machines) await runPod(cluster, `again-on-${on.name}`, { image, on })
  })

  it("are deleted after helm uninstall by the command in the chart's notes, also without the registry", async () => {
    if ('missing' in programs) return
    await uninstall()
    assert.ok((await copies()).every(Boolean))
    const [command] = /kubectl starling uninstall .*/.exec(notes) ?? assert.fail(notes)
    const shell = await openWorkstation(cluster, programs)
    await shell(`${command} --yes`)
    for (const node of cluster.machines) assert.deepEqual([await heldOn(node), await dataOn(node)], ['', ''])
  })
})
