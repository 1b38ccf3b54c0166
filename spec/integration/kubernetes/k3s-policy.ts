import assert from 'node:assert/strict'
import { before, describe, it } from 'node:test'
import { eventually } from '../../support/eventually.ts'
import { pullOnceAnnounced, whilePulling } from '../../support/kube/chart.ts'
import { type KubeCluster, registryName } from '../../support/kube/cluster.ts'
import { importImage, pushImage, sleepingImage } from '../../support/kube/images.ts'
import { k3sLayout } from '../../support/kube/layouts.ts'
import type { KubeMachine } from '../../support/kube/machine.ts'
import type { Shell } from '../../support/kube/workstation.ts'
import { codeBlocks } from '../../support/manual.ts'
import { registryPorts as ports, writeK3sHosts } from './k3s-files.ts'

const waiting = { timeoutMs: 60_000, intervalMs: 200 }
const hostsFiles = (node: KubeMachine) =>
  node.type('sh', '-c', `grep -r '' ${k3sLayout.configDir}/certs.d | sort`)

/**
 * Tests of the detected policy after the embedded mirror is off. As under K3s, the blocked registry `registry.test` then has no
 * hosts.toml of its own. They leave a new release with the same values.
 */
export function k3sPolicyTests(getCluster: () => KubeCluster, shell: Shell): void {
  const tryInstall = (options = '') =>
    shell(`helm install starling deploy/helm/starling -n default --values deploy/helm/starling/presets/k3s.yaml \\
      --set image.repository=starling --dry-run=server ${options}`)
  const annotate = (change: string) =>
    getCluster().control.kubectl('annotate', '--overwrite', 'node/node-2', `k3s.io/node-args${change}`)
  const nodes = () => getCluster().machines as [KubeMachine, KubeMachine]

  it('refuses an installation by Helm alone that ignores a disabled default endpoint', async (test) => {
    test.after(() => annotate('-'))
    await annotate('=["agent","--disable-default-registry-endpoint","false"]')
    await tryInstall()
    await annotate('=["agent","--disable-default-registry-endpoint","true"]')
    await assert.rejects(tryInstall(), /node-2/)
    await tryInstall('--set config.disable-default-registry-endpoint=true')
  })

  describe('without the embedded mirror', () => {
    before(async () => {
      for (const node of nodes()) await writeK3sHosts(node, { hasEmbeddedMirror: false })
      for (const node of nodes())
        await eventually(
          () =>
            node.type(
              'grep',
              '^server.*127.0.0.1',
              `${k3sLayout.configDir}/certs.d/${registryName}/hosts.toml`,
            ),
          waiting,
        )
    })

    it('shares the images of a listed registry, and never contacts its default endpoint', async () => {
      const { registry } = getCluster()
      const [first, second] = nodes()
      await pushImage(registry, 'blocked/remote:1', await sleepingImage('remote'))
      registry.forget()
      await importImage([first], `${registryName}/blocked/held:1`, await sleepingImage('held'))
      await pullOnceAnnounced(getCluster(), second, `${registryName}/blocked/held:1`)
      await assert.rejects(second.pull(`${registryName}/blocked/remote:1`))
      assert.deepEqual(
        registry.requests().filter(({ path }) => path.includes('/blocked/')),
        [],
      )
    })

    it('keeps the default endpoint of a registry that is also under configs', async () => {
      const registry = await getCluster().startRegistry({ port: ports.configured })
      await pushImage(registry, 'team/app:1', await sleepingImage('configured'))
      await nodes()[1].pull(`${registryName}:${ports.configured}/team/app:1`)
    })

    it('neither shares nor blocks an unlisted registry', async () => {
      const registry = await getCluster().startRegistry({ port: ports.unlisted })
      const name = `${registryName}:${ports.unlisted}/team/app:1`
      const [first, second] = nodes()
      await pushImage(registry, 'team/app:1', await sleepingImage('unlisted'))
      await first.pull(name)
      await registry.stop()
      assert.ok(!(await shell('kubectl starling images --node node-1 --output json')).includes(name))
      await assert.rejects(second.pull(name))
    })

    it('uninstalls without a failed pull, and leaves no block, generated file or program', async (test) => {
      await shell('helm get values starling -n starling -o yaml >values.yaml')
      await whilePulling(nodes()[1], 'docker.io/team/steady:1', async () => {
        const output = await shell(codeBlocks('docs/k3s.md', 'sh', 'Uninstall').join(''))
        test.diagnostic(output)
        assert.match(output, /starling-authority/)
      })
      for (const node of nodes()) {
        const restored = await hostsFiles(node)
        await node.type('sh', '-c', `find ${k3sLayout.configDir}/certs.d -mindepth 1 -delete`)
        await writeK3sHosts(node, { hasEmbeddedMirror: false })
        assert.equal(restored, await hostsFiles(node))
      }
      assert.doesNotMatch(await shell('kubectl get daemonsets,configmaps -n starling -o name'), /starling/)
      await nodes()[1].pull(`${registryName}/blocked/remote:1`)
      await shell('kubectl starling install --values values.yaml')
    })
  })
}
