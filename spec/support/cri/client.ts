import { join } from 'node:path'
import { Client, credentials, type MethodDefinition } from '@grpc/grpc-js'
import { loadSync } from '@grpc/proto-loader'

/** An image as the kubelet sees it. */
export interface CriImage {
  /** Digest of its configuration. */
  readonly id: string
  readonly repoTags: readonly string[]
  readonly repoDigests: readonly string[]
  readonly size: number
  readonly pinned: boolean
}

export interface PullSecret {
  readonly username: string
  readonly password: string
}

/** A CRI client for containerd. Each call throws the gRPC error on failure. */
export interface Cri extends Disposable {
  /** Lists the images, like `crictl images`. */
  images(): Promise<readonly CriImage[]>
  /**
   * Pulls an image through containerd's configured hosts.toml files, and returns its ID. `secret` is the pod's pull
   * secret, as the kubelet passes it.
   */
  pull(reference: string, secret?: PullSecret, signal?: AbortSignal): Promise<string>
  /** Removes an image with all its names, as the kubelet's garbage collection does. */
  removeImage(reference: string): Promise<void>
  /**
   * Starts a pod sandbox in the host network, which needs no CNI plugin, and returns its ID. Pulls the sandbox image if
   * it is missing.
   */
  runSandbox(name: string, logDir: string): Promise<string>
  /** Creates a container of a pod in the namespace `default` without starting it, and returns its ID. */
  createContainer(
    sandboxId: string,
    pod: string,
    name: string,
    image: { image: string; userSpecifiedImage?: string },
    moreLabels?: Readonly<Record<string, string>>,
  ): Promise<string>
  removeContainer(id: string): Promise<void>
  sandboxState(id: string): Promise<'SANDBOX_READY' | 'SANDBOX_NOTREADY'>
  /** Ends its process and removes it. */
  removeSandbox(id: string): Promise<void>
}

interface SandboxId {
  readonly podSandboxId: string
}

const definition = loadSync(join(import.meta.dirname, 'cri.proto'), {
  longs: Number,
  enums: String,
  defaults: true,
})

function method<Request, Response>(service: string, name: string): MethodDefinition<Request, Response> {
  const methods = definition[`runtime.v1.${service}`] as unknown as Readonly<
    Record<string, MethodDefinition<Request, Response>>
  >
  const found = methods[name]
  if (found === undefined) throw new Error(`cri.proto lacks ${service}.${name}`)
  return found
}

const methods = {
  images: method<object, { images: readonly CriImage[] }>('ImageService', 'ListImages'),
  pull: method<object, { imageRef: string }>('ImageService', 'PullImage'),
  removeImage: method<object, object>('ImageService', 'RemoveImage'),
  run: method<object, SandboxId>('RuntimeService', 'RunPodSandbox'),
  status: method<SandboxId, { status: { state: 'SANDBOX_READY' | 'SANDBOX_NOTREADY' } }>(
    'RuntimeService',
    'PodSandboxStatus',
  ),
  create: method<object, { containerId: string }>('RuntimeService', 'CreateContainer'),
  removeContainer: method<object, object>('RuntimeService', 'RemoveContainer'),
  stop: method<SandboxId, object>('RuntimeService', 'StopPodSandbox'),
  remove: method<SandboxId, object>('RuntimeService', 'RemovePodSandbox'),
}

/** Creates a client for a containerd socket. It connects on the first call. */
export function openCri(socket: string, timeoutMs = 120_000): Cri {
  const client = new Client(`unix:${socket}`, credentials.createInsecure())
  const call = <Request, Response>(
    { path, requestSerialize, responseDeserialize }: MethodDefinition<Request, Response>,
    request: Request,
    signal?: AbortSignal,
  ): Promise<Response> =>
    new Promise((resolve, reject) => {
      const deadline = Date.now() + timeoutMs
      const pending = client.makeUnaryRequest(
        path,
        requestSerialize,
        responseDeserialize,
        request,
        { deadline },
        (error, answer) => (error === null ? resolve(answer as Response) : reject(error)),
      )
      signal?.addEventListener('abort', () => pending.cancel(), { once: true })
    })
  return {
    images: async () => (await call(methods.images, {})).images,
    pull: async (reference, auth, signal) =>
      (await call(methods.pull, { image: { image: reference }, ...(auth && { auth }) }, signal)).imageRef,
    async removeImage(reference) {
      await call(methods.removeImage, { image: { image: reference } })
    },
    async runSandbox(name, logDirectory) {
      const namespaceOptions = { network: 'NODE', pid: 'CONTAINER' }
      const config = {
        metadata: { name, uid: `${name}-uid`, namespace: 'default' },
        logDirectory,
        linux: { securityContext: { namespaceOptions } },
      }
      return (await call(methods.run, { config })).podSandboxId
    },
    async createContainer(podSandboxId, pod, name, image, moreLabels) {
      const labels = { 'io.kubernetes.pod.name': pod, 'io.kubernetes.pod.namespace': 'default' }
      const sandboxConfig = { metadata: { name: pod, uid: `${pod}-uid`, namespace: 'default' } }
      const config = { metadata: { name }, image, command: ['/none'], labels: { ...labels, ...moreLabels } }
      return (await call(methods.create, { podSandboxId, config, sandboxConfig })).containerId
    },
    removeContainer: async (containerId) => void (await call(methods.removeContainer, { containerId })),
    sandboxState: async (id) => (await call(methods.status, { podSandboxId: id })).status.state,
    async removeSandbox(id) {
      await call(methods.stop, { podSandboxId: id })
      await call(methods.remove, { podSandboxId: id })
    },
    [Symbol.dispose]: () => client.close(),
  }
}
