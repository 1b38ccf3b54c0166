import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import type { ImageView, StatusView } from '../../../lib/base/core/ops-view.ts'
import { eventually } from '../../support/eventually.ts'
import { starlingOn } from '../../support/kube/chart.ts'
import { type KubeCluster, refusePod, runPod } from '../../support/kube/cluster.ts'
import { sleepingImage } from '../../support/kube/images.ts'
import { k3sLayout } from '../../support/kube/layouts.ts'
import type { KubeMachine } from '../../support/kube/machine.ts'
import { htpasswd, startUpstreamRegistry } from '../../support/upstream-registry.ts'

const waiting = { timeoutMs: 60_000, intervalMs: 500 }

export const alwaysPull = (image: string) => ({
  containers: [{ name: 'app', image, imagePullPolicy: 'Always' }],
})

/** Waits until a node could pull the image without its registry. */
export const isOffered = (cluster: KubeCluster, node: KubeMachine, image: string) =>
  eventually(async () => {
    const items = await starlingOn<ImageView[]>(cluster, node, 'images')
    return items.some(({ reference, withoutRegistry }) => reference === image && withoutRegistry?.pullable)
  }, waiting)

/**
 * Further tests of public tags, which follow `k3sPromiseTests`. They also need Starling's own requests to reach the registry,
 * despite the obstacles of `k3s-files.ts`.
 */
export function publicTagTests(getCluster: () => KubeCluster): void {
  const nodes = () => getCluster().machines as [KubeMachine, KubeMachine]
  let pods = 0

  /** The refused pulls of earlier tests are still reported, so `image` selects the problems that name it. */
  async function problemsOn(node: KubeMachine, image = '') {
    const { problemDetails = [] } = await starlingOn<StatusView>(getCluster(), node, 'status')
    return problemDetails.filter(({ message }) => message.includes(image)).map(({ code }) => code)
  }

  async function push(repository: string, tag: string, seed: string): Promise<string> {
    const image = await sleepingImage(seed)
    await getCluster().registry.store(repository, tag, image)
    return image.root.digest
  }

  /** The digest of the build that a new pod runs. */
  async function buildOn(on: KubeMachine, image: string): Promise<string | undefined> {
    const { kubectl } = getCluster().control
    const name = `tag-${++pods}`
    await runPod(getCluster(), name, { image, on, spec: alwaysPull(image) })
    const id = await kubectl('get', 'pod', name, '-o=jsonpath={.status.containerStatuses[0].imageID}')
    await kubectl('delete', 'pod', name, '--force')
    return id.split('@')[1]
  }

  it("runs the new build while only Starling's DNS is down", async (test) => {
    const { registry } = getCluster()
    const [, second] = nodes()
    const files = `${k3sLayout.root}/io.containerd.grpc.v1.cri/sandboxes/*/resolv.conf`
    // The files are mounted into the pods, so they must keep their inodes.
    const edit = (script: string) =>
      second.type('sh', '-ec', `for f in ${files}; do text=$(sed '${script}' $f); echo "$text" >$f; done`)
    await edit('s/^nameserver/#nameserver/')
    test.after(() => edit('s/^#nameserver/nameserver/'))
    // An open connection needs no DNS.
    await registry.stop()
    await registry.start()
    const current = await push('team/web', 'main', 'build without DNS')
    assert.equal(await buildOn(second, 'docker.io/team/web:main'), current)
    assert.ok((await problemsOn(second)).includes('REGISTRY_UNREACHABLE'))
  })

  it('runs a public image while the registry responds 401, and reports a pull that fails', async () => {
    const cluster = getCluster()
    const [first, second] = nodes()
    const [image, missing] = ['docker.io/team/locked:1', 'docker.io/team/later:1']
    const digest = await push('team/locked', '1', 'locked build')
    await buildOn(first, image)
    await isOffered(cluster, second, image)
    const htpasswdFile = join(cluster.dir, 'locked.htpasswd')
    await writeFile(htpasswdFile, htpasswd)
    await using undo = new AsyncDisposableStack()
    await cluster.registry.stop()
    undo.defer(() => cluster.registry.start())
    const tls = { certFile: join(cluster.dir, 'registry.crt'), keyFile: join(cluster.dir, 'registry.key') }
    const [address = ''] = cluster.registry.host.split(':')
    undo.use(
      await startUpstreamRegistry({
        dir: join(cluster.dir, 'locked'),
        address,
        port: 443,
        tls,
        htpasswdFile,
      }),
    )
    assert.equal(await buildOn(second, image), digest)

    await refusePod(cluster, 'no-secret', { image: missing, on: second })
    // The event names the model's embedded mirror, which does not listen. The spec kubernetes-outage checks events without it.
    assert.ok((await problemsOn(second, missing)).includes('PULL_FAILING'))
    await undo.disposeAsync()
    await push('team/later', '1', 'later build')
    await buildOn(second, missing)
    for (const name of [image, missing]) assert.ok(!(await problemsOn(second, name)).includes('PULL_FAILING'))
  })
}
