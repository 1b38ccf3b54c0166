import assert from 'node:assert/strict'
import { mkdir, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { describe, it } from 'node:test'
import type { ImageView } from '../../lib/base/core/ops-view.ts'
import { buildExecutable, executableName, hostPlatform } from '../../scripts/executables.ts'
import { builtBin } from '../support/built.ts'
import { containerdReleases, newestContainerd } from '../support/containerd-release.ts'
import { eventually } from '../support/eventually.ts'
import { starlingReference } from '../support/kube/chart.ts'
import {
  type KubeCluster,
  refusePod,
  registryName,
  runPod,
  startKubernetes,
} from '../support/kube/cluster.ts'
import {
  importImage,
  nodeImage,
  nodeReference,
  sleepingImage,
  starlingImage,
} from '../support/kube/images.ts'
import { eksLayout, kindLayout, type Layout, talosLayout } from '../support/kube/layouts.ts'
import type { KubeMachine } from '../support/kube/machine.ts'
import { findKubernetes } from '../support/kube/programs.ts'
import { failingOutput, openWorkstation, type Shell } from '../support/kube/workstation.ts'
import { codeBlocks } from '../support/manual.ts'
import { htpasswd, pullSecret } from '../support/upstream-registry.ts'

const programs = await findKubernetes()
const newest = await newestContainerd()
const older = (await containerdReleases()).find(({ series }) => series === '1.7')
const hasDefaultPath = !/^(?:1|2\.[01])\./.test(newest.version ?? '')
const privateHost = `${registryName}:5446`

async function start(undo: AsyncDisposableStack, layout: Layout) {
  if ('missing' in programs) assert.fail(programs.missing)
  const cluster = undo.use(await startKubernetes(programs, 2, { binDir: newest.binDir, ...layout }))
  await importImage(cluster.machines, nodeReference, await nodeImage())
  for (const machine of cluster.machines)
    await machine.type('sh', '-c', 'cat "$SSL_CERT_FILE" >>/etc/ssl/certs/ca-certificates.crt')
  return { cluster, shell: await openWorkstation(cluster, programs) }
}

/** A private image needs its secret, gets two kept copies, and starts on the second node while its registry is down. */
async function sharePrivateImage(cluster: KubeCluster, shell: Shell): Promise<void> {
  const [first, second] = cluster.machines as [KubeMachine, KubeMachine]
  const htpasswdFile = join(cluster.dir, 'htpasswd')
  await writeFile(htpasswdFile, htpasswd)
  const upstream = await cluster.startRegistry({ port: 5446, htpasswdFile })
  const content = await sleepingImage('stock', 200_000)
  await upstream.store('team/app', '1', content)
  const stringData = { '.dockerconfigjson': JSON.stringify({ auths: { [privateHost]: pullSecret } }) }
  const secret = { metadata: { name: 'pull' }, type: 'kubernetes.io/dockerconfigjson', stringData }
  await cluster.control.apply(JSON.stringify({ apiVersion: 'v1', kind: 'Secret', ...secret }))
  const [image, spec] = [`${privateHost}/team/app:1`, { imagePullSecrets: [{ name: 'pull' }] }]
  await runPod(cluster, 'first', { image, on: first, spec })
  await refusePod(cluster, 'without-secret', { image, on: second })
  const isKept = async () => {
    const images: ImageView[] = JSON.parse(await shell('kubectl starling images -o json'))
    return images.some(({ digest, kept }) => digest === content.root.digest && kept?.by.length === 2)
  }
  await eventually(isKept, { timeoutMs: 180_000, intervalMs: 3000 })
  await upstream.stop()
  await runPod(cluster, 'second', { image, on: second, spec })
}

describe('nodes with the containerd settings of a platform', {
  skip: 'missing' in programs && programs.missing,
}, () => {
  for (const [name, layout, skip] of [
    ['EKS with containerd 1.7', { ...eksLayout(2), binDir: older?.binDir }, older?.skip ?? true],
    ['EKS with containerd 2', eksLayout(3), false],
    ['Talos', talosLayout, false],
    ['kind', kindLayout, !hasDefaultPath && 'needs containerd 2.2 or later on PATH'],
  ] as const) {
    it(`share a private image after one installation on ${name}`, { skip }, async () => {
      await using undo = new AsyncDisposableStack()
      const { cluster, shell } = await start(undo, layout)
      const [, second] = cluster.machines as [KubeMachine, KubeMachine]
      const processes = () =>
        Promise.all(cluster.machines.map((one) => one.type('cat', '/run/containerd.pid')))
      const before = await processes()

      const output = await shell('kubectl starling install --yes 2>&1')
      assert.doesNotMatch(output, /CONFIG_PATH|LAYERS_/)
      assert.match(
        await second.type('cat', '/var/log/containerd.log'),
        /install-check.*returns image reference/,
      )
      await sharePrivateImage(cluster, shell)

      const labels = () => second.type('ctr', '-n', 'k8s.io', 'content', 'ls')
      assert.match(await labels(), /gc\.ref\.content\.starling/)
      if (layout === talosLayout) {
        await shell('kubectl starling install --yes --set retainLayers=false')
        await eventually(async () => !(await labels()).includes('gc.ref.content.starling'), {
          timeoutMs: 60_000,
        })
      }
      await shell('kubectl starling uninstall --yes')
      assert.doesNotMatch(await labels(), /gc\.ref\.content\.starling/)
      assert.deepEqual(await processes(), before)
    })
  }

  it("share a private image after the manual's installation with Helm alone", async (test) => {
    await using undo = new AsyncDisposableStack()
    const { cluster, shell } = await start(undo, eksLayout(3))
    await importImage(cluster.machines, starlingReference, await starlingImage())
    const missing = join(cluster.dir, 'missing')
    await mkdir(missing)
    for (const name of ['node', 'npm'])
      await writeFile(join(missing, name), '#!/bin/sh\nexit 127\n', { mode: 0o755 })
    await buildExecutable(dirname(dirname(await builtBin())), hostPlatform(), join(missing, executableName))
    const [commands = ''] = codeBlocks('docs/install/helm.md', 'sh', 'With Helm alone')
    // The shell keeps its variables, and the workstation's own plugin needs Node.js.
    const output = await shell(
      `(PATH=${missing}:$PATH\n${commands.replace('registry.example.com', registryName)}\n)`,
    )
    test.diagnostic(output)
    assert.doesNotMatch(output, /WARNING/)
    await sharePrivateImage(cluster, shell)
    test.diagnostic(await shell('kubectl starling repair --yes'))

    const chart = 'deploy/helm/starling'
    // With the wrong preset, the pods see none of containerd's settings, and write to a directory that it does not read.
    await shell(
      `helm upgrade starling ${chart} -n starling --reuse-values --values ${chart}/presets/talos.yaml`,
    )
    const isReported = async () => {
      const output = await failingOutput(shell, 'kubectl starling status')
      return assert.match(output, /CONFIG_PATH_WRONG.*a test pull ignored/s) ?? true
    }
    await eventually(isReported, { timeoutMs: 600_000, intervalMs: 5000 })
    for (const { address } of cluster.machines) {
      const readiness = async () => (await fetch(`http://${address}:5003/readyz`)).text()
      await eventually(async () => /a test pull ignored/.test(await readiness()), { timeoutMs: 120_000 })
    }
  })

  it('need only config_path on kind before containerd 2.2', { skip: hasDefaultPath }, async () => {
    await using undo = new AsyncDisposableStack()
    const { shell } = await start(undo, kindLayout)
    const output = await failingOutput(shell, 'kubectl starling install --yes')
    assert.match(output, /CONFIG_PATH_WRONG/)
    assert.doesNotMatch(output, /discard_unpacked_layers/)
  })
})
