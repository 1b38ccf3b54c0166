import assert from 'node:assert/strict'
import { stat } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { eventually } from '../../support/eventually.ts'
import type { KubeCluster } from '../../support/kube/cluster.ts'
import { nodeReference, pushImage, sleepingImage } from '../../support/kube/images.ts'
import type { Shell } from '../../support/kube/workstation.ts'
import { codeBlocks } from '../../support/manual.ts'
import { endBy } from '../../support/processes.ts'

const waiting = { timeoutMs: 60_000, intervalMs: 100 }

/** Tests of `kubectl starling`. They need a healthy release on two nodes. */
export function pluginTests(getCluster: () => KubeCluster, shell: Shell): void {
  const plugin = (...args: readonly string[]) => getCluster().control.run('kubectl', ['starling', ...args])

  describe('with the kubectl plugin', () => {
    it("runs the README's everyday commands", async () => {
      const { registry, machines } = getCluster()
      const image = 'docker.io/team/spread:2'
      await pushImage(registry, 'team/spread:2', await sleepingImage('spread'))
      const [commands = ''] = codeBlocks('README.md', 'sh', 'Everyday commands')
      const lines = commands.replaceAll('registry.example.com/app:2', image).trim().split('\n')
      // A command after spread may have to wait for the catalog. The dashboard and imports have their own tests.
      for (const line of lines.filter((text) => !/dashboard|import/.test(text)))
        await eventually(() => shell(line), waiting)
      for (const node of machines)
        assert.ok((await node.type('ctr', '-n', 'k8s.io', 'images', 'ls', '-q')).includes(image))
    })

    it('selects a node, and keeps JSON output and exit codes intact', async () => {
      const { stdout } = await plugin('status', '--context', 'test', '--node=node-2', '--output', 'json')
      assert.equal(JSON.parse(stdout).name, 'node-2')
      const mistakes = [
        [2, 'where', 'not a "$(reference)"'],
        [2, 'cleanup'],
        [2, 'install', '--user', 'other'],
        [2, 'peers', '--node'],
        [3, 'peers', '--node', 'node-9'],
        [3, 'status', '-n', 'default'],
      ] as const
      for (const [code, ...args] of mistakes) assert.equal((await plugin(...args)).code, code, args.join(' '))
    })

    it("prints pre-pull pods for local manifests, with the release's image as the helper", async () => {
      const output = await shell(`mkdir 'my apps'
        kubectl create deployment a -n shop --image=a.test/a:1 --dry-run=client -o yaml >'my apps/a.yaml'
        kubectl create deployment b --image=a.test/b:1 --dry-run=client -o json |
          kubectl starling spread -f 'my apps' -f - --as-pods --output json`)
      const items: { metadata: { name: string; namespace?: string } }[] = JSON.parse(output).items
      assert.deepEqual(
        items.map(({ metadata }) => [metadata.name, metadata.namespace]),
        [
          ['a-images', 'shop'],
          ['b-images', undefined],
        ],
      )
      assert.ok(output.includes(`"${nodeReference}"`))
    })

    it('runs pre-pull pods on the Node.js image', async () => {
      await shell(`kubectl starling spread docker.io/team/spread:2 --as-pods >pods.yaml
        kubectl create -f pods.yaml
        kubectl rollout status -f pods.yaml --timeout=2m
        kubectl delete -f pods.yaml`)
    })

    it("saves a private support bundle with the pod's log", async () => {
      const [file = ''] =
        /\S+\.tar\.gz/.exec(await shell('kubectl starling support-bundle --node node-1')) ?? []
      assert.equal((await stat(join(getCluster().dir, 'clone', file))).mode & 0o777, 0o600)
      assert.match(await shell(`tar -xzOf ${file} --wildcards '*/log.txt'`), /"certsDir":/)
    })

    it('serves the dashboard with one command, and leaves no listener behind', async () => {
      const { control, machines } = getCluster()
      const dashboard = control.startKubectl('starling', 'dashboard', '--node', 'node-1', '--port', '28301')
      const [url = ''] = await eventually(
        () => /http:\S+/.exec(String(dashboard.stdout?.read())) ?? undefined,
        waiting,
      )
      const cookie = (await fetch(url)).headers.get('set-cookie')?.split(';')[0] ?? ''
      assert.equal((await fetch(new URL('/', url), { headers: { cookie } })).status, 200)
      await endBy(dashboard, 'SIGINT')
      const listeners = 'ss -Hlt sport = 28301'
      await eventually(
        async () => `${await shell(listeners)}${await machines[0]?.type('sh', '-c', listeners)}` === '',
        waiting,
      )
    })
  })
}
