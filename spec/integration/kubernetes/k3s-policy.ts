import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { before, describe, it } from 'node:test'
import { eventually } from '../../support/eventually.ts'
import { allShare, pullOnceAnnounced } from '../../support/kube/chart.ts'
import { type KubeCluster, registryName } from '../../support/kube/cluster.ts'
import { importImage, pushImage, sleepingImage } from '../../support/kube/images.ts'
import { k3sLayout } from '../../support/kube/layouts.ts'
import type { KubeMachine } from '../../support/kube/machine.ts'
import type { Shell } from '../../support/kube/workstation.ts'
import { codeBlocks } from '../../support/manual.ts'
import { projectDir } from '../../support/project.ts'

const ports = { configured: 5443, unlisted: 5444 }
const blockSetting = /`(config: .*?)`/.exec(await readFile(join(projectDir, 'docs/k3s.md'), 'utf8'))?.[1]
const waiting = { timeoutMs: 60_000, intervalMs: 200 }

/**
 * Tests of the README's installation with the policy of the K3s page, which they leave in effect. As under K3s, the blocked
 * registry `registry.test` has no hosts.toml of its own.
 */
export function k3sPolicyTests(getCluster: () => KubeCluster, shell: Shell): void {
  const [install = ''] = /helm install .*\S/s.exec(codeBlocks('README.md', 'sh', 'Install').join()) ?? []
  const tryInstall = () => shell(`${install.replace('-n starling', '-n default')} --dry-run=server`)
  const annotate = (change: string) =>
    getCluster().control.kubectl('annotate', '--overwrite', 'node/node-2', `k3s.io/node-args${change}`)
  const nodes = () => getCluster().machines as [KubeMachine, KubeMachine]

  it('refuses an installation that ignores a disabled default endpoint', async (test) => {
    test.after(() => annotate('-'))
    await annotate('=["agent","--disable-default-registry-endpoint","false"]')
    await tryInstall()
    await annotate('=["agent","--disable-default-registry-endpoint","true"]')
    await assert.rejects(tryInstall(), /node-2/)
    await shell(`echo '${blockSetting}' >>policy.yaml`)
    await tryInstall()
  })

  describe("with the embedded mirror's policy", () => {
    before(async () => {
      const policy = codeBlocks('docs/k3s.md', 'yaml')
        .join()
        .replace('registry.k8s.io', registryName)
        .replaceAll('registry.example.com', `${registryName}:${ports.configured}`)
      await writeFile(join(getCluster().dir, 'clone', 'policy.yaml'), `${policy}${blockSetting}\n`)
      await shell(install.replace('install', 'upgrade'))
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

    it('leaves no block and no generated file after the way back', async () => {
      await shell(codeBlocks('docs/k3s.md', 'sh', 'Return to the embedded mirror').join(''))
      for (const node of nodes()) {
        const isClean = async () =>
          (await node.run('grep', ['-r', 'starling', `${k3sLayout.configDir}/certs.d`])).code === 1
        await eventually(isClean, waiting)
      }
      await nodes()[1].pull(`${registryName}/blocked/remote:1`)
      await shell(install)
      await allShare(getCluster())
    })
  })
}
