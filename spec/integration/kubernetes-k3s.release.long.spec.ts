import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import { parseReference } from '../../lib/base/core/reference.ts'
import { starlingOn } from '../support/kube/chart.ts'
import { type KubeCluster, startKubernetes } from '../support/kube/cluster.ts'
import { nodeImage, nodeReference, pushImage, sleepingImage } from '../support/kube/images.ts'
import { k3sLayout } from '../support/kube/layouts.ts'
import { findKubernetes } from '../support/kube/programs.ts'
import { openWorkstation, type Shell } from '../support/kube/workstation.ts'
import { codeBlocks } from '../support/manual.ts'
import { imperfectClusterTests } from './kubernetes/imperfect-cluster.ts'
import { installedReleaseTests, preflightTests } from './kubernetes/installer.ts'
import { addSearchDomain, writeK3sHosts, writeK3sKeys } from './kubernetes/k3s-files.ts'
import { blockCommand, k3sPolicyTests } from './kubernetes/k3s-policy.ts'
import { k3sPromiseTests } from './kubernetes/k3s-promises.ts'
import { publicTagTests } from './kubernetes/k3s-tags.ts'
import { pluginTests } from './kubernetes/plugin.ts'
import { restrictedNetworkTests } from './kubernetes/restricted-network.ts'

const programs = await findKubernetes()

it("the README's installation commands are those of the manual", () => {
  const [commands = ''] = codeBlocks('README.md', 'sh', 'Install')
  assert.ok(codeBlocks('docs/kubernetes/install.md', 'sh').join('').includes(commands), commands)
})

describe('an installation on the layout of K3s', { skip: 'missing' in programs && programs.missing }, () => {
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
    shell = await openWorkstation(cluster, programs)
    const { repository, tag = '' } = parseReference(nodeReference)
    await cluster.registry.store(repository, tag, await nodeImage())
    await addSearchDomain(cluster)
    for (const node of cluster.machines) {
      await writeK3sKeys(node, cluster.dir)
      await writeK3sHosts(node)
    }
  })
  after(() => cluster?.[Symbol.asyncDispose]())

  const type = (commands: string) => shell(commands)
  preflightTests(() => cluster, type)

  it("installs with the README's commands, and prints the plan that the manual shows", async (test) => {
    const output = await shell(
      `{\n${codeBlocks('README.md', 'sh', 'Install').join('')}} 2>errors || { cat errors >&2; exit 1; }`,
    )
    const warnings = await shell('cat errors')
    test.diagnostic(output + warnings)
    assert.ok(warnings.includes(blockCommand()), warnings)
    // Warnings and prompts are not on standard output.
    const firstWords = (text: string) => text.match(/^(?!warning|.*\[y\/N\])\w+/gm)
    // A sample from a cluster without the embedded mirror lacks two lines.
    const common = (text: string) => firstWords(text)?.filter((word) => word !== 'no' && word !== 'embedded')
    assert.deepEqual(
      common(output),
      common(codeBlocks('docs/kubernetes/install.md', 'text', 'Install').join('')),
    )
    assert.match(output, /^no default endpoint: .*^embedded mirror: /ms)
    assert.equal(JSON.parse(await shell('kubectl starling status --output json')).traffic.savedBytes, 0)
  })

  it('follows the manual to a pull from a peer', async () => {
    const [trial = ''] = codeBlocks('docs/kubernetes/verify.md', 'sh', 'Pull from a peer')
    const name = /--image=docker\.io\/(\S+)/.exec(trial)?.[1] ?? ''
    const image = await sleepingImage('trial', 5_000_000)
    await pushImage(cluster.registry, name, image)
    cluster.registry.forget()
    const output = await shell(trial)

    const [sample = ''] = codeBlocks('docs/kubernetes/verify.md', 'text', 'Pull from a peer')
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
    for (const node of cluster.machines) {
      const { problemDetails = [] } = await starlingOn<StatusView>(cluster, node, 'status')
      assert.deepEqual(
        problemDetails.map(({ code }) => code),
        ['EMBEDDED_MIRROR_ON'],
      )
    }
  })

  k3sPromiseTests(() => cluster)
  publicTagTests(() => cluster)
  installedReleaseTests(() => cluster, type)
  pluginTests(() => cluster, type)
  describe('in further situations', () => {
    k3sPolicyTests(() => cluster, type)
    restrictedNetworkTests(() => cluster, type)
    imperfectClusterTests(() => cluster)
  })
})
