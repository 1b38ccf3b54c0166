import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { ImageView } from '../../lib/base/core/ops-view.ts'
import { newestContainerd } from '../support/containerd-release.ts'
import { eventually } from '../support/eventually.ts'
import {
  type KubeCluster,
  refusePod,
  registryName,
  runPod,
  sandboxImage,
  startKubernetes,
} from '../support/kube/cluster.ts'
import { importImage, nodeImage, nodeReference } from '../support/kube/images.ts'
import { eksLayout } from '../support/kube/layouts.ts'
import type { KubeMachine } from '../support/kube/machine.ts'
import { findKubernetes } from '../support/kube/programs.ts'
import { openWorkstation, type Shell } from '../support/kube/workstation.ts'
import { buildImage } from '../support/oci-image.ts'
import { htpasswd, pullSecret } from '../support/upstream-registry.ts'

const programs = await findKubernetes()
const containerd = 'missing' in programs ? undefined : await newestContainerd()
const skip =
  'missing' in programs
    ? programs.missing
    : /^(?:1|2\.0)\./.test(containerd?.version ?? '') && 'image volumes need containerd 2.1'
const waiting = { timeoutMs: 180_000, intervalMs: 2000 }
const privateHost = `${registryName}:5446`
/** Both were built for another architecture. */
const volumes = { public: `${registryName}/team/fonts:1`, private: `${privateHost}/team/model:1` }
const withSecret = { imagePullSecrets: [{ name: 'pull' }] }

function mounting(on: KubeMachine, reference: string, more: object = withSecret) {
  const containers = [
    { name: 'app', image: sandboxImage, volumeMounts: [{ name: 'data', mountPath: '/data' }] },
  ]
  const spec = {
    containers,
    volumes: [{ name: 'data', image: { reference, pullPolicy: 'Always' } }],
    ...more,
  }
  return { image: sandboxImage, on, spec }
}

describe('image volumes in an outage', { skip }, () => {
  let cluster: KubeCluster
  let shell: Shell
  const nodes = () => cluster.machines as [KubeMachine, KubeMachine, KubeMachine]
  const images = async (): Promise<ImageView[]> => JSON.parse(await shell('kubectl starling images -o json'))
  const count = async (node: KubeMachine, text: string) =>
    (await node.type('cat', '/var/log/containerd.log')).split(`${volumes.private}\\" ${text}`).length - 1

  before(async () => {
    if ('missing' in programs) return
    const layout = eksLayout(3)
    const start = `sed -i '/^featureGates/a\\  ImageVolume: true' /etc/kubernetes/kubelet.yaml\n${layout.start}`
    cluster = await startKubernetes(programs, 3, { ...layout, start, binDir: containerd?.binDir })
    await importImage(cluster.machines, nodeReference, await nodeImage())
    for (const node of nodes())
      await node.type('sh', '-c', 'cat "$SSL_CERT_FILE" >>/etc/ssl/certs/ca-certificates.crt')
    shell = await openWorkstation(cluster, programs)
    const htpasswdFile = join(cluster.dir, 'htpasswd')
    await writeFile(htpasswdFile, htpasswd)
    const guarded = await cluster.startRegistry({ port: 5446, htpasswdFile })
    const build = (seed: string) =>
      buildImage({
        seed,
        layers: [{ sizeBytes: 200_000 }],
        platform: { os: 'linux', architecture: 'riscv64' },
      })
    await cluster.registry.store('team/fonts', '1', await build('fonts'))
    await guarded.store('team/model', '1', await build('model'))
    const stringData = { '.dockerconfigjson': JSON.stringify({ auths: { [privateHost]: pullSecret } }) }
    const secret = { metadata: { name: 'pull' }, type: 'kubernetes.io/dockerconfigjson', stringData }
    await cluster.control.apply(JSON.stringify({ apiVersion: 'v1', kind: 'Secret', ...secret }))
    await shell('kubectl starling install --yes')
    for (const [name, reference] of Object.entries(volumes))
      await runPod(cluster, name, mounting(nodes()[0], reference))
    await eventually(async () => {
      const kept = (await images()).flatMap(({ reference, kept }) => (kept?.by.length === 2 ? reference : []))
      return Object.values(volumes).every((reference) => kept.includes(reference))
    }, waiting)
    await Promise.all([cluster.registry.stop(), guarded.stop()])
  })
  after(() => cluster?.[Symbol.asyncDispose]())

  it("a running pod's repeated pulls of a private volume succeed", async (test) => {
    const [first] = nodes()
    const served = await count(first, 'returns image reference')
    const failed = await count(first, 'failed')
    await eventually(async () => (await count(first, 'returns image reference')) >= served + 5, waiting)
    test.diagnostic(`${(await count(first, 'failed')) - failed} pulls failed before five had succeeded`)
  })

  it('volumes of another architecture mount on every other node, as predicted', async (test) => {
    for (const node of nodes().slice(1))
      for (const [name, reference] of Object.entries(volumes))
        await runPod(cluster, `${name}-${node.name}`, mounting(node, reference))
    test.diagnostic(await shell(`kubectl starling images; kubectl starling explain ${volumes.public}`))
    const all = await images()
    assert.deepEqual(
      Object.values(volumes).map(
        (name) => all.find(({ reference }) => reference === name)?.withoutRegistry?.reason,
      ),
      ['public', 'namespaces'],
    )
  })

  it('a pod without the secret is refused beside the running one', () =>
    refusePod(cluster, 'without-secret', mounting(nodes()[0], volumes.private, {})))
})
