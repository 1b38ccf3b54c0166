import assert from 'node:assert/strict'
import { before, describe, it } from 'node:test'
import type { StatusView } from '../../../lib/base/core/ops-view.ts'
import { headerOf } from '../../adapters/hosts-toml/k3s-model.ts'
import { eventually } from '../../support/eventually.ts'
import { pullOnceAnnounced, starlingOn, whilePulling } from '../../support/kube/chart.ts'
import { type KubeCluster, refusePod, registryName, runPod } from '../../support/kube/cluster.ts'
import { importImage, pushImage, sleepingImage } from '../../support/kube/images.ts'
import { k3sLayout } from '../../support/kube/layouts.ts'
import type { KubeMachine } from '../../support/kube/machine.ts'
import type { Shell } from '../../support/kube/workstation.ts'
import { codeBlocks } from '../../support/manual.ts'
import { certsDir, companyCa, registryPorts as ports, writeK3sHosts, writeOn } from './k3s-files.ts'
import { alwaysPull, isOffered } from './k3s-tags.ts'

const waiting = { timeoutMs: 60_000, intervalMs: 200 }
const hostsFiles = (node: KubeMachine) =>
  node.type('sh', '-c', `grep -r '' ${k3sLayout.configDir}/certs.d | sort`)

/** The command of the K3s page that keeps `registry.test` blocked. */
export const blockCommand = () =>
  codeBlocks('docs/install/k3s.md', 'sh', 'Keep a registry blocked')
    .join('')
    .replace('registry.example.com', registryName)
    .trim()

/**
 * Tests of the nodes' policy after the embedded mirror is off. As under K3s, the blocked registry `registry.test` then has no
 * hosts.toml of its own. They need the private image and its secret from `k3sPromiseTests`, and leave a new release that blocks
 * `registry.test`.
 */
export function k3sPolicyTests(getCluster: () => KubeCluster, shell: Shell): void {
  const nodes = () => getCluster().machines as [KubeMachine, KubeMachine]
  const hasMirror = (node: KubeMachine, name: string) =>
    eventually(() => node.type('grep', '127.0.0.1:5002', `${certsDir}/${name}/hosts.toml`), waiting)

  it('gives the command that keeps a registry blocked in check, until it has run', async () => {
    const check = () => shell('kubectl starling check --node node-1 --output json || true')
    assert.ok((await check()).includes(blockCommand()))
    await shell(blockCommand())
    assert.doesNotMatch(await check(), /config\.blockedRegistries/)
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

    it('shares the images of a blocked registry, names it in status, and never contacts its default endpoint', async () => {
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
      const { problemDetails = [] } = await starlingOn<StatusView>(getCluster(), second, 'status')
      const { message = '' } = problemDetails.find(({ code }) => code === 'REGISTRY_BLOCKED') ?? {}
      assert.deepEqual(message.match(/registry\.test[:\d]*/g), [registryName])
    })

    it('keeps the default endpoint of a registry that is also under configs', async () => {
      const registry = await getCluster().startRegistry({ port: ports.configured })
      await pushImage(registry, 'team/app:1', await sleepingImage('configured'))
      await nodes()[1].pull(`${registryName}:${ports.configured}/team/app:1`)
    })

    it('shares a registry that is added to K3s later', async (test) => {
      const registry = await getCluster().startRegistry({ port: ports.unlisted })
      const host = `${registryName}:${ports.unlisted}`
      const text = `${headerOf('k3s')}server = "https://${host}/v2"\nca = ["${companyCa}"]\n[host]\n`
      for (const node of nodes()) {
        await writeOn(node, `${certsDir}/${host}/hosts.toml`, text)
        test.after(() => node.type('rm', '-r', `${certsDir}/${host}`))
      }
      for (const node of nodes()) await hasMirror(node, host)
      const [first, second] = nodes()
      await registry.store('team/app', '1', await sleepingImage('unlisted'))
      await first.pull(`${host}/team/app:1`)
      await isOffered(getCluster(), second, `${host}/team/app:1`)
      await registry.stop()
      await second.pull(`${host}/team/app:1`)
    })

    it('keeps a private registry reachable and private after K3s stops writing a file for it', async (test) => {
      const cluster = getCluster()
      const host = `${registryName}:${ports.private}`
      const image = `${host}/team/private:1`
      // Without disable-default-registry-endpoint, K3s needs no file for a registry that is its own endpoint.
      for (const node of nodes()) {
        await node.type('rm', '-r', `${certsDir}/${host}`)
        test.after(() => writeK3sHosts(node, { hasEmbeddedMirror: false }))
      }
      const [first, second] = nodes()
      const spec = alwaysPull(image)
      await runPod(cluster, 'allowed-3', {
        image,
        on: first,
        spec: { ...spec, imagePullSecrets: [{ name: 'pull' }] },
      })
      for (const on of [first, second]) await refusePod(cluster, `refused-on-${on.name}`, { image, on, spec })
      // The registry gets a copy of `_default`, and nothing of K3s's former file.
      for (const node of nodes()) {
        const text = await eventually(() => node.type('cat', `${certsDir}/${host}/hosts.toml`))
        assert.match(text, /^server = ""$/m)
        assert.ok(text.includes(`[host."https://${host}#attempt-1"]`))
        assert.ok(!text.includes(companyCa))
      }
    })

    it('uninstalls without a failed pull, and leaves no block, generated file or program', async (test) => {
      await shell('helm get values starling -n starling -o yaml >values.yaml')
      await whilePulling(nodes()[1], 'docker.io/team/steady:1', async () => {
        const output = await shell('kubectl starling uninstall')
        test.diagnostic(output)
        assert.match(output, /starling-authority/)
      })
      for (const node of nodes()) {
        const restored = await hostsFiles(node)
        await node.type('sh', '-c', `find ${k3sLayout.configDir}/certs.d -mindepth 1 -delete`)
        await writeK3sHosts(node, { hasEmbeddedMirror: false })
        assert.equal(restored, await hostsFiles(node))
        assert.doesNotMatch(await node.type('ctr', '-n', 'k8s.io', 'images', 'ls', '-q'), /starling-pod@/)
      }
      assert.doesNotMatch(await shell('kubectl get daemonsets,configmaps -n starling -o name'), /starling/)
      await nodes()[1].pull(`${registryName}/blocked/remote:1`)
      await shell('kubectl starling install --values values.yaml')
    })
  })
}
