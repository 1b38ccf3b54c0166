// CRI's images and containers, and the snapshots of a prefetch. A container is only a record.

import { status } from '@grpc/grpc-js'
import {
  type CriImageMessage,
  loadProtocol,
  methodOf,
} from '../../../lib/adapters/stores/containerd/protocol.ts'
import { describeError } from '../../../lib/base/core/errors.ts'
import { found, type GrpcServer, grpcError } from '../grpc-server.ts'
import { matches } from './filters.ts'
import type { Metadata } from './metadata.ts'

const protocol = loadProtocol()

export interface SmallPod {
  readonly namespace: string
  readonly name: string
  readonly uid: string
}

/** Disposal removes the pod. */
export interface Sandbox extends Disposable {
  /** Starts the pod's only container, whose image must be present. */
  run(image: string): void
}

/** Resolves a name or an ID. */
export function criImageOf(store: Metadata, image: string): CriImageMessage | undefined {
  const { images } = store.in('k8s.io')
  const digest = images.get(image)?.target?.digest
  const names = [...images.values()].filter(({ target }) => target?.digest === digest).map(({ name }) => name)
  const id = names.find((name) => name.startsWith('sha256:'))
  const references = names.filter((name) => name.includes('/'))
  const { repoTags = [], repoDigests = [] } = Object.groupBy(references, (name) =>
    name.includes('@') ? 'repoDigests' : 'repoTags',
  )
  return id === undefined ? undefined : { id, repoTags, repoDigests }
}

/** @returns the function that creates a sandbox */
export function serveCri(
  server: GrpcServer,
  store: Metadata,
  pull: (name: string, signal: AbortSignal) => Promise<string>,
) {
  const running = new Map<
    SmallPod,
    { readonly image: string; readonly imageRef: string; readonly atMs: number }
  >()
  const sandboxes = new Set<SmallPod>()
  const containers = () =>
    [...running].map(([{ namespace, name, uid }, { image, imageRef, atMs }]) => ({
      id: uid,
      podSandboxId: uid,
      metadata: { name: 'main' },
      image: { image: imageRef, userSpecifiedImage: image },
      imageRef,
      state: 1,
      createdAt: atMs * 1e6,
      labels: {
        'io.kubernetes.pod.namespace': namespace,
        'io.kubernetes.pod.name': name,
        'io.kubernetes.pod.uid': uid,
      },
    }))

  server.unary(protocol.criPull, async ({ image: { image } }, _, signal) => ({
    imageRef: await pull(image, signal).catch((error: unknown) => {
      throw grpcError(status.UNKNOWN, `failed to resolve reference "${image}": ${describeError(error)}`)
    }),
  }))
  server.unary(protocol.criImage, ({ image }) => ({ image: criImageOf(store, image.image) }))
  server.unary(protocol.criContainers, ({ filter }) => ({
    containers: containers().filter(({ labels }) =>
      Object.entries(filter.labelSelector).every(([key, value]) => Object(labels)[key] === value),
    ),
  }))
  server.unary(protocol.criContainer, () => ({ status: { mounts: [] } }))
  server.unary(protocol.criSandbox, () => ({ info: {} }))
  server.unary(methodOf('runtime.v1.RuntimeService', 'ListPodSandbox'), () => ({
    items: [...sandboxes].map((metadata) => ({ metadata })),
  }))
  server.list(protocol.containerList, ({ filters }) =>
    containers()
      .map(({ id, image, labels }) => ({
        id,
        image: image.userSpecifiedImage,
        snapshotter: 'native',
        labels: { ...labels, 'io.cri-containerd.kind': 'container' },
      }))
      .filter((container) => matches(container, filters))
      .map((container) => ({ container })),
  )

  return (pod: SmallPod): Sandbox => {
    const notify = (topic: string) => store.emit(store.in('k8s.io'), topic, pod.uid)
    sandboxes.add(pod)
    return {
      run(image) {
        running.set(pod, { image, imageRef: found(criImageOf(store, image)).id, atMs: Date.now() })
        notify('/containers/create')
      },
      [Symbol.dispose]() {
        sandboxes.delete(pod)
        if (running.delete(pod)) notify('/containers/delete')
      },
    }
  }
}

/** Only uncompressed layers unpack to their diff IDs. @returns the chain IDs of the committed snapshots */
export function serveSnapshots(server: GrpcServer, store: Metadata): ReadonlySet<string> {
  const committed = new Set<string>()
  const method = (name: string) =>
    methodOf<{ key: string; name: string }>('containerd.services.snapshots.v1.Snapshots', name)
  server.unary(method('Stat'), ({ key }) => void found(committed.has(key) || undefined))
  server.unary(method('Commit'), ({ name }) => void committed.add(name))
  for (const name of ['Prepare', 'Remove', 'Usage']) server.unary(method(name), () => {})
  server.list(method('List'), () => [])
  server.unary(
    methodOf<{ diff: { digest: string } }>('containerd.services.diff.v1.Diff', 'Apply'),
    ({ diff }) => ({
      applied: found(store.in('k8s.io').contents.get(diff.digest)),
    }),
  )
  return committed
}
