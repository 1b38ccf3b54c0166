import assert from 'node:assert/strict'
import { join } from 'node:path'
import { before, describe, it } from 'node:test'
import { keptNamespace } from '../../../lib/base/core/kept-image.ts'
import { eventually } from '../../support/eventually.ts'
import { allShare, chart, starlingPodOn } from '../../support/kube/chart.ts'
import { type KubeCluster, runPod } from '../../support/kube/cluster.ts'
import type { KubeMachine } from '../../support/kube/machine.ts'
import { runOrFail } from '../../support/processes.ts'
import { projectDir } from '../../support/project.ts'
import { releaseIn } from './helm-keys.ts'

const waiting = { timeoutMs: 120_000, intervalMs: 1000 }

/** The kept copies, their leases, and the pins of Starling's pod. */
export const heldOn = (node: KubeMachine): Promise<string> =>
  node.type(
    'sh',
    '-c',
    `ctr -n ${keptNamespace} images ls -q; ctr -n ${keptNamespace} leases ls -q
    ctr -n k8s.io images ls -q | grep ^starling-pod@ || true`,
  )

export const dataOn = (node: KubeMachine): Promise<string> =>
  node.type('sh', '-c', 'cd /var/lib; find . -path "./starling*" | sort')

/** Tests of the hook of `helm uninstall`. They need a release in the namespace `starling`, and leave one whose nodes keep `image`. */
export function helmUninstallTests(getCluster: () => KubeCluster, image: string): void {
  describe('and its kept copies', () => {
    const main = () => releaseIn(getCluster(), 'helm', 'starling')
    const repository = image.replace(/:[^:]*$/, '')
    const copies = () =>
      Promise.all(
        getCluster().machines.map((node) =>
          node.type('sh', '-c', `ctr -n ${keptNamespace} images ls -q | grep ${repository} | sort`),
        ),
      )
    let kept: readonly string[]

    async function installAndKeep(pod: string): Promise<void> {
      const cluster = getCluster()
      await main().install(chart)
      await main().kubectl('rollout', 'status', 'daemonset/starling')
      await allShare(cluster)
      await runPod(cluster, pod, { image, on: cluster.machines[0] as KubeMachine })
      await eventually(async () => (await copies()).filter((rows) => rows.includes('@')).length >= 2, waiting)
      await cluster.control.kubectl('delete', 'pod', pod)
      kept = await copies()
    }
    before(() => installAndKeep('kept-first'))

    it('stay in an upgrade, a rollback and a drain, and beside a hook that Helm has left behind', async () => {
      const cluster = getCluster()
      const { helm, kubectl, install } = main()
      const node = cluster.machines[0] as KubeMachine
      await install(chart, '--set=config.auditInterval=1h')
      await helm('rollback', 'starling')
      await kubectl('drain', node.name, '--ignore-daemonsets', '--force', '--delete-emptydir-data')
      await kubectl('uncordon', node.name)
      await cluster.control.apply(await helm('get', 'hooks', 'starling'))
      await kubectl('delete', await starlingPodOn(cluster, node))
      await kubectl('wait', '--for=condition=Complete', '--timeout=2m', 'job/starling-uninstall')
      assert.match(await kubectl('logs', 'job/starling-uninstall'), /finished on (\d) of \1 nodes/)
      const kinds = 'daemonset,job,role,rolebinding,serviceaccount'
      await kubectl('delete', kinds, '-l=app.kubernetes.io/name=starling-uninstall')
      await allShare(cluster)
      assert.deepEqual(await copies(), kept)
    })

    it('stay in a pause, also if another release is uninstalled', async () => {
      const { dir, control } = getCluster()
      const env = { PATH: process.env.PATH, HOME: dir, KUBECONFIG: control.kubeconfig }
      await runOrFail(join(projectDir, 'bin/kubectl-starling'), ['pause'], { env, timeoutMs: 180_000 })
      const other = releaseIn(getCluster(), 'helm', 'other')
      await other.install(chart, '--set=paused=true,trust.existingSecret=none')
      await other.helm('uninstall', 'starling')
      assert.deepEqual(await copies(), kept)
    })

    it('are deleted by an uninstallation with Helm 3 during that pause, without a registry', async () => {
      const cluster = getCluster()
      const { helm, kubectl, install } = releaseIn(cluster, 'helm3', 'starling')
      await install(chart, '--set=paused=true,image.pullPolicy=Always')
      await cluster.registry.stop()
      await helm('uninstall', 'starling').finally(() => cluster.registry.start())
      for (const node of cluster.machines) assert.equal(await heldOn(node), '')
      const kinds = 'daemonsets,jobs,pods,roles,rolebindings,serviceaccounts'
      const remains = () => kubectl('get', kinds, '-o=name', '-l=app.kubernetes.io/instance=starling')
      await eventually(async () => (await remains()) === '', waiting)
      await installAndKeep('kept-again')
    })
  })
}
