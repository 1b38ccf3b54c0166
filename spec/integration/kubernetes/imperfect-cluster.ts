import assert from 'node:assert/strict'
import { join } from 'node:path'
import { before, describe, it } from 'node:test'
import { parseAllDocuments } from 'yaml'
import { eventually } from '../../support/eventually.ts'
import { chart, clusterValues, inStarling, provideStarling } from '../../support/kube/chart.ts'
import type { KubeCluster } from '../../support/kube/cluster.ts'

/** With a third one, the test would wait 40 s for the Job's backoff. */
const deadNodes = ['dead-1', 'dead-2']
const unreachable = 'node.kubernetes.io/unreachable'

/** A Node without a kubelet. */
function deadNode(name: string): string {
  const labels = { 'kubernetes.io/os': 'linux', 'kubernetes.io/hostname': name }
  const capacity = { cpu: '8', memory: '32Gi', pods: '110' }
  const status = { capacity, conditions: [{ type: 'Ready', status: 'Unknown' }] }
  return JSON.stringify({ apiVersion: 'v1', kind: 'Node', metadata: { name, labels }, status })
}

/** Tests that install the chart again on tainted and cordoned nodes. They replace the running release with the K3s preset. */
export function imperfectClusterTests(getCluster: () => KubeCluster): void {
  const kubectl = (...args: readonly string[]) => getCluster().control.kubectl(...inStarling, ...args)

  async function installAfresh(program: 'helm' | 'helm3', ...args: readonly string[]): Promise<void> {
    const cluster = getCluster()
    await cluster.control.helm('uninstall', 'starling', ...inStarling)
    await kubectl('delete', 'secret', 'starling-authority')
    const values = ['--values', join(chart, 'presets', 'k3s.yaml')]
    const words = ['install', 'starling', chart, ...inStarling, ...values, ...clusterValues(cluster)]
    const { code, stderr } = await cluster.control.run(program, [...words, '--timeout=110s', ...args])
    assert.equal(code, 0, `${stderr}\n${await kubectl('get', 'pods', '-o=wide')}`)
  }

  describe('whose nodes are all tainted and cordoned', () => {
    before(async () => {
      await provideStarling({ ...getCluster(), machines: getCluster().machines.slice(0, 2) })
      await kubectl('taint', 'nodes', '--all', 'example.com/setup:NoExecute', 'example.com/setup:NoSchedule')
      await kubectl('cordon', '--selector=kubernetes.io/os')
    })

    it('installs with Helm 4 and --wait, and no object of the release drifts or disappears', async () => {
      await installAfresh('helm', '--wait', '--wait-for-jobs')
      const { control } = getCluster()
      const manifest = await control.helm('get', 'manifest', 'starling', ...inStarling)
      const { stdout, stderr } = await control.run('kubectl', ['get', '-f', '-', '-o=json'], manifest)
      assert.equal(stderr, '')
      const live = JSON.parse(stdout).items
      for (const [index, document] of parseAllDocuments(manifest, { version: '1.1' }).entries()) {
        // The API server stores stringData as data.
        const { stringData, ...wanted } = document.toJS()
        assert.partialDeepStrictEqual(live[index], wanted)
        assert.equal(live[index].spec?.ttlSecondsAfterFinished, undefined)
      }
    })

    it('installs with Helm 3 and --wait although the scheduler prefers dead nodes', async () => {
      const { control } = getCluster()
      for (const name of deadNodes) await control.apply(deadNode(name))
      // The node controller removes this taint from a Node that it sees for the first time.
      const areSeen = async () => {
        const events = await control.kubectl('get', 'events', '--field-selector=reason=RegisteredNode')
        return deadNodes.every((name) => events.includes(name))
      }
      await eventually(areSeen, { timeoutMs: 60_000, intervalMs: 1000 })
      await kubectl('taint', 'nodes', ...deadNodes, '--overwrite', `${unreachable}:NoExecute`)
      const allowance = `updateStrategy.rollingUpdate.maxUnavailable=${deadNodes.length}`
      const preference = {
        matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'In', values: deadNodes }],
      }
      const nodeAffinity = { preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 100, preference }] }
      const affinity = `affinity=${JSON.stringify({ nodeAffinity })}`
      await installAfresh('helm3', '--wait', '--wait-for-jobs', '--set', allowance, '--set-json', affinity)
      const jobPods = ['pods', '-l=app.kubernetes.io/name=starling-keys']
      const evictedFrom = await kubectl(
        'get',
        ...jobPods,
        '-o=jsonpath={.items[?(@.metadata.deletionTimestamp)]..nodeName}',
      )
      assert.deepEqual(evictedFrom.split(' ').sort(), deadNodes)
    })
  })
}
