import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { StatusView } from '../../lib/core/ops-view.ts'
import { headerOf } from '../config/hosts/k3s-model.ts'
import { allShare, starlingOn } from '../support/kube/chart.ts'
import { type KubeCluster, registryName, startKubernetes } from '../support/kube/cluster.ts'
import { pushImage, sleepingImage } from '../support/kube/images.ts'
import { k3sLayout } from '../support/kube/layouts.ts'
import { findKubernetes } from '../support/kube/programs.ts'
import { openWorkstation, type Shell } from '../support/kube/workstation.ts'
import { codeBlocks } from '../support/manual.ts'
import { readPackageFile } from '../support/project.ts'
import { imperfectClusterTests } from './kubernetes/imperfect-cluster.ts'
import { k3sPolicyTests } from './kubernetes/k3s-policy.ts'
import { pluginTests } from './kubernetes/plugin.ts'
import { restrictedNetworkTests } from './kubernetes/restricted-network.ts'

const programs = await findKubernetes()
const page = 'docs/k3s.md'

it("the README's installation commands are those of the K3s page", () => {
  const [commands = ''] = codeBlocks('README.md', 'sh', 'Install')
  assert.ok(codeBlocks(page, 'sh').join('').replaceAll('$distro', 'k3s').includes(commands), commands)
})

describe('the Helm chart on the layout of K3s', { skip: 'missing' in programs && programs.missing }, () => {
  let cluster: KubeCluster
  let shell: Shell

  before(async () => {
    if ('missing' in programs) return
    cluster = await startKubernetes(programs, 2, k3sLayout)
    await cluster.control.kubectl(
      'taint',
      'nodes',
      '--all',
      'node.cloudprovider.kubernetes.io/uninitialized-',
    )
    shell = await openWorkstation(cluster, programs, `localhost/starling:${readPackageFile().version}`)
    // The cluster's registry takes the place of Docker Hub, in a file like those that K3s generates.
    const dir = `${k3sLayout.configDir}/certs.d/docker.io`
    const files = {
      [`${k3sLayout.configDir}/hub.crt`]: await readFile(join(cluster.dir, 'ca.crt'), 'utf8'),
      [`${dir}/hosts.toml`]: `${headerOf('k3s')}\nserver = "https://${registryName}/v2"\nca = ["${k3sLayout.configDir}/hub.crt"]\n`,
    }
    for (const node of cluster.machines)
      for (const [file, text] of Object.entries(files))
        assert.equal((await node.run('sh', ['-c', `mkdir -p ${dir} && cat >${file}`], text)).code, 0)
  })
  after(() => cluster?.[Symbol.asyncDispose]())

  it(`follows ${page} from a clone to a pull from a peer, without a registry for its own image`, async () => {
    // The last block is the way back.
    const blocks = codeBlocks(page, 'sh').slice(0, -1)
    await writeFile(join(cluster.dir, 'clone', 'policy.yaml'), codeBlocks(page, 'yaml').join(''))
    const trial = blocks.pop() ?? ''
    const name = /--image=docker\.io\/(\S+)/.exec(trial)?.[1] ?? ''
    const image = await sleepingImage('trial', 5_000_000)
    await pushImage(cluster.registry, name, image)
    cluster.registry.forget()
    for (const block of blocks) await shell(block)
    // The page has the reader wait for this.
    await allShare(cluster)
    const output = await shell(trial)

    const [sample = ''] = codeBlocks(page, 'text')
    for (const text of [sample, output]) {
      const lines = text.split('\n').map((line) => line.split(/ {2,}/))
      const at = lines.findIndex(([first]) => first === 'STARTED')
      assert.deepEqual(lines[at], sample.split('\n')[0]?.split(/ {2,}/), text)
      const [, pulled, , , source] = lines[at + 1] ?? []
      assert.deepEqual([pulled, source?.split(';')[0]], [`docker.io/${name}`, 'node-1'], text)
    }
    // The nodes already have the first layer, from their sandbox image.
    const { digest } = image.layers.at(-1) ?? assert.fail()
    const downloads = cluster.registry
      .requests()
      .filter(({ method, path }) => method === 'GET' && path.includes(digest))
    assert.equal(downloads.length, 1)
    for (const node of cluster.machines)
      assert.deepEqual((await starlingOn<StatusView>(cluster, node, 'status')).problems, [])
  })

  const type = (commands: string) => shell(commands)
  pluginTests(() => cluster, type)
  k3sPolicyTests(() => cluster, type)
  restrictedNetworkTests(() => cluster, type)
  imperfectClusterTests(() => cluster)
})
