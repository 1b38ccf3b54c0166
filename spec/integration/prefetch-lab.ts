import { hash } from 'node:crypto'
import { once } from 'node:events'
import { mkdir, writeFile } from 'node:fs/promises'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { gzipSync } from 'node:zlib'
import { pack, type TarHeader } from 'tar-stream'
import { serviceAccountDir } from '../../lib/adapters/kubernetes/api-client.ts'
import type { PrefetchView, StatusView } from '../../lib/base/core/ops-view.ts'
import { podApi, podObject, type TestPod } from '../images/prefetch/pods.ts'
import { type ClusterNetwork, loopbackNetwork } from '../support/cluster/network.ts'
import { fastestSnapshotter, type TestContainerd } from '../support/containerd.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { installedSettings } from '../support/installed.ts'
import { sleepingImage } from '../support/kube/images.ts'
import {
  buildImage,
  bytesBlob,
  contentOf,
  hostPlatform,
  manifestBlob,
  type PlatformImage,
} from '../support/oci-image.ts'
import { runOrFail } from '../support/processes.ts'
import { skipWithout } from '../support/requirements.ts'
import { tempFolder } from '../support/temp-folder.ts'
import { makeTestCluster } from '../support/test-trust.ts'
import { type Lab, type LabNode, registry, skipLab, type startLab } from './containerd-lab.ts'
import { startKeepLab, waiting } from './keep-lab.ts'

export const skipPrefetch = skipLab || skipWithout('runc')
export const appName = (tag: string) => `${registry}/team/app:${tag}`
const sandboxImage = 'images.test/sandbox:1'
const configType = 'application/vnd.oci.image.config.v1+json'
const layerType = 'application/vnd.oci.image.layer.v1.tar'
/** CAP_NET_RAW, in bytes that are valid UTF-8. */
const capability = '\x01\0\0\x02\0\x20\0\0\0\0\0\0\0\0\0\0\0\0\0\0'

type Entry = TarHeader & {
  readonly uid?: number
  readonly gid?: number
  readonly text?: string
  readonly pax?: object
}

async function layerOf(entries: readonly Entry[]): Promise<Buffer> {
  const archive = pack()
  const bytes = buffer(archive)
  for (const { text = '', ...header } of entries) {
    await new Promise((resolve) => {
      const entry = archive.entry({ mtime: new Date(1e12), size: text.length, ...header }, resolve)
      if (text !== '') entry.write(Buffer.from(text))
      entry.end()
    })
  }
  archive.finalize()
  return bytes
}

/**
 * An image with deletions, an opaque directory, links, owners, special modes and extended attributes. Its first layer is the same for
 * all seeds.
 * @param bulkBytes the size of each of two further layers
 */
export async function demandingImage(
  seed: string,
  bulkBytes = 1000,
  platform = hostPlatform(),
): Promise<PlatformImage> {
  const directory = (name: string, more = {}) => ({ name, type: 'directory', mode: 0o755, ...more }) as const
  const bulk = (name: string) =>
    layerOf([
      {
        name,
        text: Buffer.concat([...contentOf(seed + name, { sizeBytes: bulkBytes / 2 })]).toString('hex'),
      },
    ])
  const tars = await Promise.all([
    layerOf([
      directory('etc'),
      { name: 'etc/deleted' },
      { name: 'etc/kept', text: 'kept' },
      directory('old'),
      { name: 'old/hidden' },
    ]),
    bulk('first'),
    layerOf([
      directory('etc'),
      { name: 'etc/.wh.deleted' },
      directory('old', { uid: 7, gid: 8, mode: 0o2750 }),
      { name: 'old/.wh..wh..opq' },
      { name: 'old/owned', text: seed, uid: 1234, gid: 5678, mode: 0o4711 },
      { name: 'old/hard', type: 'link', linkname: 'old/owned', uid: 1234, gid: 5678, mode: 0o4711 },
      { name: 'soft', type: 'symlink', linkname: 'etc/kept' },
      {
        name: 'ping',
        text: 'ping',
        pax: { 'SCHILY.xattr.security.capability': capability, 'SCHILY.xattr.user.note': seed },
      },
    ]),
    bulk('second'),
  ])
  const diffs = await Promise.all(tars.map((tar) => bytesBlob(layerType, tar)))
  const blobs = await Promise.all(
    tars.map((tar) => bytesBlob(`${layerType}+gzip`, gzipSync(tar, { level: 1 }))),
  )
  const rootfs = { type: 'layers', diff_ids: diffs.map(({ descriptor }) => descriptor.digest) }
  const document = { ...platform, config: { Entrypoint: ['/none'] }, rootfs }
  const config = await bytesBlob(configType, Buffer.from(JSON.stringify(document)))
  const layers = blobs.map(({ descriptor }) => descriptor)
  const manifest = await manifestBlob({ config: config.descriptor, layers })
  const all = new Map([...blobs, config, manifest].map((blob) => [blob.descriptor.digest, blob]))
  return { root: manifest.descriptor, config: config.descriptor, layers, diffs, blobs: all }
}

/** The names, modes, owners, times, extended attributes and digests of the files that a container of a pulled image would see. */
export async function filesOf({ ctr }: TestContainerd, name: string, snapshotter: string): Promise<string> {
  await using dir = await tempFolder('rootfs')
  await ctr('images', 'mount', '--snapshotter', snapshotter, name, dir.path)
  try {
    // Containerd sets a file's attributes in random order, and the snapshotter native resets the times of directories.
    const script = `cd "$0"; all="--xattrs --xattrs-include=*"; set -f
      tar -c $all --sort=name $(ls) | tar -tvv $all --numeric-owner | sed -E '/^d/s/ [0-9-]+ [0-9:]+ / /' | sort
      tar -c $all $(ls) | grep -a -o 'SCHILY.xattr.*' | sort
      find . -type f | sort | xargs sha256sum`
    return (await runOrFail('sh', ['-c', script, dir.path])).stdout
  } finally {
    await ctr('images', 'unmount', '--rm', '--snapshotter', snapshotter, dir.path)
  }
}

export const prefetchesOn = async ({ starling }: LabNode) =>
  (await starling.ops<StatusView>('status')).prefetches ?? []

export const waitPrefetch = (node: LabNode, isReached: (view: PrefetchView) => boolean, intervalMs = 100) =>
  eventually(async () => (await prefetchesOn(node)).find(isReached), {
    ...waiting,
    intervalMs,
    what: `a prefetch on ${node.starling.name}: ${isReached}`,
  })

export const prefetchLeasePrefix = 'starling-prefetch-'

export const prefetchLeases = ({ containerd }: Pick<LabNode, 'containerd'>) =>
  containerd.leases(prefetchLeasePrefix)

/**
 * Options for `startLab` that run each node as if it were in a pod, with an API server of its own. The service account appears in a
 * mount namespace of the node's process.
 */
export async function startPodApis(undo: AsyncDisposableStack, count: number, given?: ClusterNetwork) {
  const network = given ?? loopbackNetwork()
  const apiAddress = network.hostAddress
  const { path: dir } = undo.use(await tempFolder('account'))
  const trust = await makeTestCluster({ nodes: [{ name: 'api', addresses: [apiAddress] }] })
  const { serving, serverCaPem = '' } = trust.get('api') ?? {}
  await writeFile(join(dir, 'ca.crt'), serverCaPem)
  await writeFile(join(dir, 'token'), 'test')
  const apis = await Array.fromAsync({ length: count }, async () => {
    const pods = new Map<string, Omit<ReturnType<typeof podObject>, 'status'> & { status: object }>()
    const { send, requests } = podApi(() => [...pods.values()])
    const server = createServer(
      { cert: serving?.certPem, key: serving?.keyPem },
      async ({ method, url = '' }, response) => {
        response.end((await send(method as 'GET', url, AbortSignal.abort())).text)
      },
    )
    await once(server.listen(0, apiAddress), 'listening')
    undo.defer(() => void server.close().closeAllConnections())
    return { pods, requests, port: (server.address() as AddressInfo).port }
  })
  const enter = `mount -t tmpfs tmpfs /var/run && mkdir -p ${serviceAccountDir} && cp "$0"/* ${serviceAccountDir} && exec "$@" --list-pods`
  const options: Parameters<typeof startLab>[0] = {
    sandboxImage,
    network: {
      ...network,
      hostAddress: given?.hostAddress ?? network.addressOf(200),
      commandFor: (index, file, args) =>
        args.includes('agent')
          ? network.commandFor(index, 'unshare', ['--mount', 'sh', '-c', enter, dir, file, ...args])
          : network.commandFor(index, file, args),
    },
    envOf: (index) => ({
      KUBERNETES_SERVICE_HOST: apiAddress,
      KUBERNETES_SERVICE_PORT: String(apis[index]?.port),
      NODE_NAME: `node-${index}`,
    }),
  }
  return { apis, options }
}

/** Runs pods on each node through CRI, as a kubelet would, and shows them to the node's API server. */
export async function startKubelets(
  undo: AsyncDisposableStack,
  lab: Lab,
  apis: Awaited<ReturnType<typeof startPodApis>>['apis'],
) {
  const sandbox = await sleepingImage('sandbox')
  const kubelets = await Promise.all(
    lab.nodes.map(async ({ containerd, starling }, index) => {
      await lab.import(index, sandboxImage, sandbox)
      const connected = async <T>(work: (cri: ReturnType<typeof openCri>) => Promise<T>) => {
        using cri = openCri(containerd.socket)
        return await work(cri)
      }
      await mkdir(join(starling.dir, 'logs'))
      const id = await eventually(
        () => connected((cri) => cri.runSandbox(hash('sha1', starling.dir), join(starling.dir, 'logs'))),
        waiting,
      )
      undo.defer(async () => {
        if (containerd.pid() === undefined) await containerd.restart()
        await eventually(() => connected((cri) => cri.removeSandbox(id).then(() => true)), waiting)
      })
      return { connected, id, containers: new Map<string, string[]>() }
    }),
  )
  let pods = 0

  async function deletePods(index: number): Promise<void> {
    const { connected, containers } = kubelets[index] as (typeof kubelets)[number]
    for (const id of [...containers.values()].flat()) await connected((cri) => cri.removeContainer(id))
    containers.clear()
    apis[index]?.pods.clear()
  }

  /**
   * Replaces the node's pod: it deletes the old one, pulls with the pod's secret, and creates the containers.
   * @param isPulled the node already has the images
   */
  async function runPod(
    index: number,
    pod: Omit<TestPod, 'name' | 'createdMs'>,
    isPulled = false,
  ): Promise<void> {
    const { connected, id, containers } = kubelets[index] as (typeof kubelets)[number]
    const name = `pod-${++pods}`
    await deletePods(index)
    apis[index]?.pods.set(name, podObject({ ...pod, name, createdMs: Date.now() }))
    const labels = {
      'io.kubernetes.pod.uid': name,
      'io.kubernetes.pod.namespace': pod.namespace ?? 'default',
    }
    for (const [at, reference] of pod.images.entries()) {
      const image = isPulled
        ? reference
        : await connected((cri) => cri.pull(reference, lab.node(index).pullSecret))
      const created = await connected((cri) =>
        cri.createContainer(id, name, `${name}-${at}`, { image }, labels),
      )
      containers.set(name, [...(containers.get(name) ?? []), created])
    }
  }

  /** Creates a container of a pod that the caller shows to the API server. Its UID is its name. */
  async function startContainer(index: number, pod: { namespace: string; name: string }, image: string) {
    const { connected, id, containers } = kubelets[index] as (typeof kubelets)[number]
    const labels = { 'io.kubernetes.pod.uid': pod.name, 'io.kubernetes.pod.namespace': pod.namespace }
    const created = await connected((cri) =>
      cri.createContainer(id, pod.name, pod.name, { image, userSpecifiedImage: image }, labels),
    )
    containers.set(pod.name, [...(containers.get(pod.name) ?? []), created])
  }

  return Object.assign(runPod, { startContainer, deletePods })
}

export const withPrefetch = (config: object) => ({
  ...config,
  ...installedSettings,
  keepUsed: { enabled: false },
  prefetch: { enabled: true },
})

/** Nodes with the installer's settings and `prefetch`, a registry that requires credentials, and a stand-in for each kubelet. */
export async function startPrefetchLab(
  undo: AsyncDisposableStack,
  given: Parameters<typeof startLab>[0] = {},
) {
  const { nodes = 2, snapshotter = fastestSnapshotter() } = given
  const { apis, options } = await startPodApis(undo, nodes, given.network)
  const envOf = (index: number) => ({ ...options.envOf?.(index), ...given.envOf?.(index) })
  const lab = await startKeepLab(undo, {
    registryKind: 'token',
    configure: withPrefetch,
    nodes,
    snapshotter,
    ...given,
    ...options,
    envOf,
  })
  await lab.push(
    'team/app:0',
    await buildImage({ seed: 'first', layers: [{ sizeBytes: 100 }], entrypoint: ['/none'] }),
  )
  return { ...lab, snapshotter, apis, runPod: await startKubelets(undo, lab, apis) }
}

export type PrefetchLab = Awaited<ReturnType<typeof startPrefetchLab>>
