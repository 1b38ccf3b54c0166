import assert from 'node:assert/strict'
import { appendFile, cp } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { it } from 'node:test'
import { builtBin } from '../../support/built.ts'
import { eventually } from '../../support/eventually.ts'
import { allShare, inStarling, whilePulling } from '../../support/kube/chart.ts'
import type { KubeCluster } from '../../support/kube/cluster.ts'
import { pushImage, sleepingImage } from '../../support/kube/images.ts'
import { k3sLayout } from '../../support/kube/layouts.ts'
import type { KubeMachine } from '../../support/kube/machine.ts'
import { failingOutput, type Shell } from '../../support/kube/workstation.ts'
import { endBy, startOwned } from '../../support/processes.ts'
import { nodeCredential } from './k3s-files.ts'

const waiting = { timeoutMs: 60_000, intervalMs: 500 }

/** Tests of the checks, on two nodes without a release. */
export function preflightTests(getCluster: () => KubeCluster, shell: Shell): void {
  it('names missing permissions before it creates anything', async () => {
    const output = await failingOutput(shell, 'kubectl starling install --as developer')
    assert.match(output, /nodes \(list\).*pods\/exec.*PERMISSION_MISSING/)
    assert.doesNotMatch(await shell('kubectl get namespaces'), /starling/)
  })

  it('names the nodes with a taken port or a bypassed mirror, and leaves nothing behind', async (test) => {
    const [first, second] = getCluster().machines as [KubeMachine, KubeMachine]
    const listen = "require('node:net').createServer().listen(5011)"
    const [enter = '', ...target] = second.entry().slice(0, 3)
    const listener = startOwned(enter, [...target, '--net', process.execPath, '-e', listen])
    test.after(() => endBy(listener, 'SIGKILL'))
    const config = `${k3sLayout.configDir}/config.toml`
    await first.type('sed', '-i.before', '/config_path/d', config)
    test.after(() => first.type('mv', `${config}.before`, config))

    const output = await failingOutput(shell, 'kubectl starling install')
    const findings = [...output.matchAll(/^starling: (\S+): .* \[(\w+)\]$/gm)].map(([, node, code]) => [
      node,
      code,
    ])
    assert.deepEqual(
      findings,
      [
        ['node-1', 'CONFIG_PATH_WRONG'],
        ['node-2', 'PORT_UNAVAILABLE'],
      ],
      output,
    )
    await eventually(async () => !(await shell('kubectl get namespaces')).includes('starling'), waiting)
  })
}

/** Tests of the release that the installer has created on two nodes. */
export function installedReleaseTests(getCluster: () => KubeCluster, shell: Shell): void {
  const nodes = () => getCluster().machines as [KubeMachine, KubeMachine]
  const values = async () =>
    JSON.parse(await getCluster().control.helm('get', 'values', 'starling', ...inStarling, '-o=json'))

  it("keeps the nodes' policy and credentials, and the test image, out of the release", async () => {
    const { mirrors, registryConfigs, config } = await values()
    assert.deepEqual([mirrors, registryConfigs, config], [{ '*': {} }, undefined, undefined])
    assert.ok(!(await shell('helm get all starling -n starling')).includes(nodeCredential))
    assert.doesNotMatch(await nodes()[0].type('ctr', '-n', 'k8s.io', 'images', 'ls', '-q'), /install-check/)
  })

  it('upgrades to another program after an interruption, keeps its values, and rolls back, while no pull fails', async () => {
    const cluster = getCluster()
    await pushImage(cluster.registry, 'team/steady:1', await sleepingImage('steady'))
    const next = join(cluster.dir, 'next')
    await cp(dirname(dirname(await builtBin())), next, { recursive: true })
    await appendFile(join(next, 'LICENSE'), 'next build')
    const install = `env PATH=${dirname(process.execPath)}:$PATH ${next}/bin/kubectl-starling install`
    const runsNext = () =>
      shell(`for pod in $(kubectl get pods -n starling -l app.kubernetes.io/name=starling -o name); do
        kubectl exec -n starling $pod -- node -p "fs.readFileSync('/opt/starling/LICENSE').includes('next build')"
      done`)
    const before = await values()

    await whilePulling(nodes()[1], 'docker.io/team/steady:1', async () => {
      const inspection = 'kubectl get daemonset -n starling starling-inspect >/dev/null 2>&1'
      await shell(`${install} & until ${inspection}; do kill -0 $!; sleep 1; done
        kill -s INT $!; code=0; wait $! || code=$?; [ $code = 130 ]
        if ${inspection}; then exit 1; fi`)
      await shell(`${install} --set podLabels.team=a`)
      assert.equal(await runsNext(), 'true\ntrue\n')
      assert.deepEqual(
        { ...(await values()), program: before.program },
        { ...before, podLabels: { team: 'a' } },
      )
      await shell(
        'helm rollback starling -n starling && kubectl rollout status -n starling daemonset/starling',
      )
      await allShare(cluster)
      assert.equal(await runsNext(), 'false\nfalse\n')
    })
  })
}
