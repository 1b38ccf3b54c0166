import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { loadProtocol } from '../../lib/adapters/stores/containerd/protocol.ts'
import { parseReference } from '../../lib/base/core/reference.ts'
import { createGrpcServer } from './grpc-server.ts'
import { type Sandbox, type SmallPod, serveCri, serveSnapshots } from './small-containerd/cri.ts'
import { matches } from './small-containerd/filters.ts'
import { configuredHosts, type RegistryHost } from './small-containerd/hosts.ts'
import { Metadata } from './small-containerd/metadata.ts'
import { pullInto } from './small-containerd/pull.ts'
import { serveContent, serveEvents, serveImages, serveLeases } from './small-containerd/services.ts'

export { plainHost } from './small-containerd/hosts.ts'

/**
 * A substitute for containerd that needs no root. It serves the API, pulls images, writes its content directory as containerd does, and
 * collects garbage. spec/wiring/stand-in.gate.spec.ts compares it with the real one.
 */
export interface SmallContainerd {
  readonly socket: string
  readonly contentPath: string
  readonly store: Metadata
  /** The chain IDs that a client has unpacked. A pull unpacks nothing. */
  readonly snapshots: ReadonlySet<string>
  /** `discard_unpacked_layers` */
  discardsLayers: boolean
  /** Each change of a blob's labels waits for this. */
  beforeLabelling: () => Promise<void>
  /**
   * Tries the hosts in order for each blob, and verifies every digest.
   * @param options.hosts replace those in the directory `certs.d`
   * @param options.credentials `USER:PASSWORD`
   * @returns the image's ID
   * @throws StarlingError if no host has a blob
   */
  pull(name: string, options?: PullOptions): Promise<string>
  /** Deletes an image with all its names, as the kubelet does, and collects garbage. */
  remove(name: string): void
  createSandbox(pod: SmallPod): Sandbox
  stop(): void
}

interface PullOptions {
  readonly hosts?: readonly RegistryHost[]
  readonly credentials?: string | undefined
  readonly signal?: AbortSignal
}

/** @param dir short enough for a Unix socket in it */
export async function startSmallContainerd(dir: string): Promise<SmallContainerd> {
  const [socket, contentPath] = [join(dir, 'containerd.sock'), join(dir, 'content')]
  await mkdir(join(contentPath, 'blobs', 'sha256'), { recursive: true })
  const [protocol, server, store] = [loadProtocol(), createGrpcServer(), new Metadata(contentPath)]
  const kubernetes = store.in('k8s.io')
  const plugins = [
    { type: 'io.containerd.content.v1', id: 'content', exports: { root: contentPath } },
    { type: 'io.containerd.grpc.v1', id: 'cri' },
  ]
  const containerd: SmallContainerd = {
    socket,
    contentPath,
    store,
    snapshots: serveSnapshots(server, store),
    discardsLayers: false,
    beforeLabelling: async () => {},
    pull(name, { hosts, ...options } = {}) {
      const configured = () => configuredHosts(join(dir, 'certs.d'), parseReference(name).registry, options)
      return pullInto(store, name, hosts ?? configured(), containerd.discardsLayers)
    },
    remove(name) {
      const digest = kubernetes.images.get(name)?.target?.digest
      for (const image of [...kubernetes.images.values()])
        if (image.target?.digest === digest) store.deleteImage(kubernetes, image.name)
      store.collect()
    },
    createSandbox: serveCri(server, store, (name, signal) => containerd.pull(name, { signal })),
    stop: server.stop,
  }
  server.unary(protocol.version, () => ({ version: 'v2.3.0' }))
  server.unary(protocol.server, () => ({}))
  server.unary(protocol.plugins, ({ filters }) => ({
    plugins: plugins.filter((one) => matches(one, filters)),
  }))
  server.unary(protocol.namespaces, () => ({ namespaces: [...store.namespaces.values()] }))
  serveImages(server, store)
  serveLeases(server, store)
  serveContent(server, store, () => containerd.beforeLabelling())
  serveEvents(server, store)
  await server.listen(socket)
  return containerd
}
