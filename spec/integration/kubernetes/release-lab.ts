// A cluster whose release moves between the last release and the current code, beside continuous pulls.

import assert from 'node:assert/strict'
import { cp, mkdir, symlink, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { after, before, it } from 'node:test'
import { keptNamespace } from '../../../lib/base/core/kept-image.ts'
import { stampVersion } from '../../../scripts/release-stamp.ts'
import { builtBin } from '../../support/built.ts'
import { eventually } from '../../support/eventually.ts'
import { inStarling, whilePulling } from '../../support/kube/chart.ts'
import { type KubeCluster, registryName, runPod, startKubernetes } from '../../support/kube/cluster.ts'
import { nodeImage, pushImage, sleepingImage } from '../../support/kube/images.ts'
import type { KubeMachine } from '../../support/kube/machine.ts'
import { findKubernetes, type KubePrograms } from '../../support/kube/programs.ts'
import { failingOutput, openWorkstation } from '../../support/kube/workstation.ts'
import { readPackageFile } from '../../support/project.ts'
import { releasedBin, skipWithoutReleased } from '../../support/released.ts'

export const waiting = { timeoutMs: 180_000, intervalMs: 1000 }
export const nextVersion = '99.0.0'
export const kept = `${registryName}/team/kept:1`
const steady = `${registryName}/team/steady:1`
export const certsDir = '/etc/containerd/certs.d'
/** A block consists of the mirror as the registry's only host, so that entry outlasts the pod. */
export const mirrorEntry = /certs\.d\/(?!blocked\.test)[^/]+\/hosts\.toml:.*:5002/

const programs = await findKubernetes()
export const skip = 'missing' in programs ? programs.missing : skipWithoutReleased()

/** Installs the last release on two nodes, which both keep an image. `plugin` runs the current code under a later version number. */
async function openLab(cluster: KubeCluster, tools: KubePrograms) {
  const shell = await openWorkstation(cluster, tools)
  const nodes = cluster.machines as [KubeMachine, KubeMachine]
  const next = join(cluster.dir, 'next')
  await cp(dirname(dirname(await builtBin())), next, { recursive: true, verbatimSymlinks: true })
  await stampVersion(next, readPackageFile().version, nextVersion)
  const alone = join(cluster.dir, 'alone')
  await mkdir(alone)
  await symlink(join(next, 'bin', 'kubectl-starling'), join(alone, 'kubectl-starling'))
  await writeFile(join(alone, 'helm'), '#!/bin/sh\nexit 127\n', { mode: 0o755 })
  const pluginIn = (bin: string) => `env PATH=${dirname(process.execPath)}:$PATH ${bin}/kubectl-starling`
  const kubectl = (...args: readonly string[]) => cluster.control.kubectl(...inStarling, ...args)
  const onNodes = (script: string) => Promise.all(nodes.map((node) => node.type('sh', '-c', script)))
  const lab = {
    shell,
    nodes,
    kubectl,
    onNodes,
    plugin: (words: string) => shell(`${pluginIn(`${next}/bin`)} ${words} 2>&1`),
    /** Runs the plugin without Helm. */
    withoutHelm: (words: string) => shell(`env PATH=${alone}:$PATH kubectl starling ${words} 2>&1`),
    helmUpgrade: (options: string) =>
      shell(
        `helm upgrade starling ${next}/deploy/helm/starling -n starling --reset-then-reuse-values ${options}`,
      ),
    failing: (words: string) => failingOutput(shell, `${pluginIn(`${next}/bin`)} ${words}`),
    values: async () => JSON.parse(await shell('helm get values starling -n starling -o json')),
    pods: (field = 'metadata.name') =>
      kubectl('get', 'pods', '-l=app.kubernetes.io/name=starling', `-o=jsonpath={.items[*].${field}}`),
    hosts: () => onNodes(`grep -rs '' ${certsDir} --include=hosts.toml | sort`),
    /** The rows show whether each copy is complete. */
    copies: () => onNodes(`ctr -n ${keptNamespace} images check | grep team/kept | tr -s ' '`),
    async assertPaused() {
      assert.equal(await lab.pods(), '')
      assert.doesNotMatch(String(await lab.hosts()), mirrorEntry)
      assert.match(await lab.failing('status -o json'), /^\{"paused":true\}$/m)
    },
    async assertRuns(version: string) {
      for (const { name } of nodes) assert.ok((await lab.plugin(`version --node ${name}`)).includes(version))
      for (const text of await lab.hosts()) assert.match(text, mirrorEntry)
    },
    async assertClean() {
      assert.deepEqual(await lab.hosts(), originalHosts)
      const remains = `ctr -n ${keptNamespace} images ls -q; ctr -n ${keptNamespace} leases ls -q
        ctr -n k8s.io images ls -q | grep ^starling- || true`
      assert.deepEqual(await onNodes(remains), ['', ''])
      assert.doesNotMatch(await kubectl('get', 'daemonsets,configmaps', '-o=name'), /daemonset|program/)
    },
  }
  const originalHosts = await lab.hosts()
  await onNodes(`cp ${join(cluster.dir, 'ca.crt')} /etc/ssl/certs/ca-certificates.crt`)
  await cluster.registry.store('mirror/node', '1', await nodeImage())
  for (const name of ['kept', 'steady'])
    await pushImage(cluster.registry, `team/${name}:1`, await sleepingImage(name))
  await whilePulling(nodes[1], steady, async () => {
    await shell(
      `${pluginIn(dirname(await releasedBin()))} install --node-image ${registryName}/mirror/node:1`,
    )
  })
  await runPod(cluster, 'kept', { image: kept, on: nodes[0] })
  await eventually(async () => (await lab.copies()).every((rows) => rows.includes(' complete')), waiting)
  await cluster.control.kubectl('delete', 'pod', 'kept')
  return { ...lab, cluster, firstCopies: await lab.copies() }
}

type Lab = Awaited<ReturnType<typeof openLab>>

/** Returns a function that declares the suite's next test. No pull may fail during it. */
export function useLab(helm: 'helm' | 'helm3') {
  let cluster: KubeCluster
  let lab: Lab
  before(async () => {
    if ('missing' in programs) return
    cluster = await startKubernetes(programs, 2)
    lab = await openLab(cluster, { ...programs, helm: programs[helm] })
  })
  after(() => cluster?.[Symbol.asyncDispose]())
  return (title: string, act: (lab: Lab) => Promise<void>, copies: 'kept' | 'deleted' = 'kept') =>
    it(title, async () => {
      await whilePulling(lab.nodes[1], steady, () => act(lab))
      if (copies === 'kept') assert.deepEqual(await lab.copies(), lab.firstCopies)
      else await lab.assertClean()
    })
}
