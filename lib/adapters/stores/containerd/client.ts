import {
  type CallOptions,
  type ClientDuplexStream,
  type ClientReadableStream,
  credentials,
  Client as GrpcClient,
  Metadata,
  type ServiceError,
  status,
} from '@grpc/grpc-js'
import { type Digest, isDigest } from '../../../base/core/digest.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import type { Platform } from '../../../base/core/platform.ts'
import { sharedText } from '../../../base/core/shared-list.ts'
import {
  type ContainerMessage,
  type ContentInfoMessage,
  type CriContainerMessage,
  type CriImageMessage,
  type EnvelopeMessage,
  type ImageMessage,
  loadProtocol,
  type Method,
  type PluginMessage,
  type Protocol,
  type WriteMessage,
} from './protocol.ts'

/** Time and size limits for API calls. Exceeding one marks containerd as unavailable. */
export const callBounds = {
  unaryTimeoutMs: 10_000,
  listTimeoutMs: 120_000,
  /** 10,000 images are about 5 MiB; containerd itself sends at most 16 MiB in a message. */
  maxMessageBytes: 32 * 2 ** 20,
} as const

/** A blob's metadata in one namespace. */
export interface ContentInfo {
  readonly digest: Digest
  readonly sizeBytes: number
  readonly labels: Readonly<Record<string, string>>
}

export type ChangeName =
  | 'imageCreate'
  | 'imageUpdate'
  | 'imageDelete'
  | 'contentUpdate'
  | 'contentAbort'
  | 'contentDelete'
  | 'leaseDrop'
  | 'leaseCreate'
  | 'leaseDelete'
  | 'leaseAdd'
  | 'namespaceDelete'

/** A typed gRPC client for containerd. Failed calls throw StarlingError STORE_UNAVAILABLE. */
export class ContainerdClient {
  readonly #client: GrpcClient
  readonly #protocol: Protocol
  readonly #callTimeoutMs: number
  readonly #calls = new Set<{ cancel(): void }>()

  /** Connects lazily on the first call. `socket` must be an absolute path. */
  constructor(socket: string, callTimeoutMs: number = callBounds.unaryTimeoutMs) {
    this.#callTimeoutMs = callTimeoutMs
    this.#protocol = loadProtocol()
    this.#client = new GrpcClient(`unix:${socket}`, credentials.createInsecure(), {
      'grpc.max_receive_message_length': callBounds.maxMessageBytes,
      'grpc.use_local_subchannel_pool': 1,
      'grpc.enable_retries': 0,
      'grpc.enable_channelz': 0,
    })
  }

  /** Closes the connection and rejects all pending calls. */
  close(): void {
    for (const call of this.#calls) call.cancel()
    this.#client.close()
  }

  [Symbol.dispose](): void {
    this.close()
  }

  async version(): Promise<string> {
    const answer = await this.unary(this.#protocol.version, {}, undefined)
    return answer.version
  }

  /** Containerd's process ID, and the inode of its PID namespace. Both are 0 before version 1.7. */
  process(): Promise<{ readonly pid: number; readonly pidns: number }> {
    return this.unary(this.#protocol.server, {}, undefined)
  }

  /** Returns the content directory, or undefined if the content plugin does not export it. */
  async contentPath(): Promise<string | undefined> {
    const type = 'io.containerd.content.v1'
    const root = (await this.plugins(type)).find((plugin) => plugin.type === type)?.exports.root
    return root === undefined || root === '' ? undefined : root
  }

  /** Lists plugins of the given types, including those that failed to load. */
  async plugins(...types: readonly string[]): Promise<readonly PluginMessage[]> {
    const filters = types.map((type) => `type==${type}`)
    return (await this.unary(this.#protocol.plugins, { filters }, undefined)).plugins
  }

  async namespaces(): Promise<readonly string[]> {
    const answer = await this.unary(this.#protocol.namespaces, {}, undefined)
    return answer.namespaces.map((namespace) => namespace.name)
  }

  /**
   * Containerd refuses to send a list of over 16 MiB, which 10,000 kept copies can reach. Such a list is read in sixteen parts, and
   * then lacks the images whose digest is not SHA-256.
   * @param filter an expression in containerd's filter syntax
   */
  async images(namespace: string, filter?: string): Promise<readonly ImageMessage[]> {
    const list = async (...conditions: readonly (string | undefined)[]) => {
      const all = conditions.filter(Boolean).join()
      const request = all === '' ? {} : { filters: [all] }
      return (await this.unary(this.#protocol.imageList, request, namespace, callBounds.listTimeoutMs)).images
    }
    const whole = await list(filter).catch(ignoring(isTooLarge))
    const part = (digit: string) => list(filter, `target.digest~="^sha256:${digit}"`)
    return whole ?? (await Array.fromAsync('0123456789abcdef', part)).flat()
  }

  /** Returns undefined if the image does not exist. */
  async image(namespace: string, name: string): Promise<ImageMessage | undefined> {
    const answer = await this.#unaryOrAbsent(this.#protocol.imageGet, { name }, namespace)
    return answer?.image ?? undefined
  }

  /** Returns undefined if the blob is not in the namespace. */
  async contentInfo(namespace: string, digest: Digest): Promise<ContentInfo | undefined> {
    const answer = await this.#unaryOrAbsent(this.#protocol.contentInfo, { digest }, namespace)
    return answer?.info == null ? undefined : toContentInfo(answer.info)
  }

  /** Lists the namespace's blobs, or those that match any of containerd's filters. Skips digest algorithms other than SHA-256. */
  async *contents(namespace: string, filters: readonly string[] = []): AsyncGenerator<ContentInfo> {
    const timeoutMs = filters.length === 0 ? callBounds.listTimeoutMs : this.#callTimeoutMs
    const stream = this.stream(this.#protocol.contentList, { filters }, namespace, timeoutMs)
    try {
      for await (const message of stream) {
        for (const info of (message as { info: readonly ContentInfoMessage[] }).info) {
          const known = toContentInfo(info)
          if (known !== undefined) yield known
        }
      }
    } catch (error) {
      throw toUnavailable(error)
    } finally {
      stream.cancel()
    }
  }

  /**
   * Streams a blob from `offset` in chunks of about 32 KiB. The stream has no deadline, so the caller must cancel it.
   * It emits raw gRPC errors; see `toUnavailable` and `isNotFound`.
   */
  read(namespace: string, digest: Digest, offset: number): ClientReadableStream<{ data: Uint8Array }> {
    return this.stream(this.#protocol.contentRead, { digest, offset, size: 0 }, namespace)
  }

  /** Opens a write stream. Containerd acknowledges each message. The stream emits raw gRPC errors. */
  write(
    namespace: string,
    lease?: string,
  ): ClientDuplexStream<WriteMessage, { offset: number; digest: string }> {
    const { path, requestSerialize, responseDeserialize } = this.#protocol.contentWrite
    const stream = this.#client.makeBidiStreamRequest(
      path,
      requestSerialize,
      responseDeserialize,
      metadataOf(namespace, lease),
    )
    return this.#track(stream)
  }

  /** Makes a mutating call. `lease` protects the created resources from garbage collection. */
  change<K extends ChangeName>(
    name: K,
    request: Parameters<Protocol[K]['requestSerialize']>[0],
    namespace: string,
    lease?: string,
  ): Promise<object> {
    const method = this.#protocol[name] as Method<typeof request, object>
    return this.unary(method, request, namespace, this.#callTimeoutMs, lease)
  }

  /**
   * Pulls an image through CRI, as the kubelet does, with no deadline. `lease` preserves the content of an interrupted
   * pull.
   * @throws StarlingError STORE_UNAVAILABLE
   */
  async criPull(image: string, lease: string | undefined, signal: AbortSignal): Promise<void> {
    const request = { image: { image } }
    await this.unary(this.#protocol.criPull, request, undefined, Number.POSITIVE_INFINITY, lease, signal)
  }

  /** Resolves a reference or an image ID through CRI. Undefined if the image is absent. */
  async criImage(image: string): Promise<CriImageMessage | undefined> {
    return (await this.unary(this.#protocol.criImage, { image: { image } }, undefined)).image ?? undefined
  }

  /** Lists the running and finished containers that have all these labels. */
  async criContainers(
    labelSelector: Readonly<Record<string, string>>,
  ): Promise<readonly CriContainerMessage[]> {
    return (await this.unary(this.#protocol.criContainers, { filter: { labelSelector } }, undefined))
      .containers
  }

  /** The images that a container mounts as volumes. Empty if the container is gone. */
  async criVolumeImages(containerId: string): Promise<string[]> {
    const answer = await this.#unaryOrAbsent(this.#protocol.criContainer, { containerId }, undefined)
    return answer?.status?.mounts.flatMap(({ image }) => image?.image || []) ?? []
  }

  /** Lists all containers of a namespace, or those that match any of containerd's filters. */
  async containers(namespace: string, filters: readonly string[]): Promise<ContainerMessage[]> {
    const stream = this.stream(this.#protocol.containerList, { filters }, namespace, callBounds.listTimeoutMs)
    const messages = await stream.toArray().catch((error) => Promise.reject(toUnavailable(error)))
    return messages.flatMap(({ container }) => container ?? [])
  }

  /** The name of a sandbox's pause image. Undefined if the sandbox is gone or has none. */
  async criSandboxImage(podSandboxId: string): Promise<string | undefined> {
    const request = { podSandboxId, verbose: true } as const
    const answer = await this.#unaryOrAbsent(this.#protocol.criSandbox, request, undefined)
    return (JSON.parse(answer?.info.info ?? '{}') as { image?: string }).image || undefined
  }

  /**
   * Downloads the missing blobs of a stored image without unpacking them, with no deadline. Containerd honours `hostDir`
   * from 2.0.
   * @throws StarlingError STORE_UNAVAILABLE
   */
  async fetchImage(
    namespace: string,
    { name, labels }: ImageMessage,
    { platform, hostDir }: { readonly platform: Platform; readonly hostDir: string },
    signal: AbortSignal,
  ): Promise<void> {
    const any = (type: string, value: object) => ({ typeUrl: `containerd.types.transfer.${type}`, value })
    const request = {
      source: any('OCIRegistry', { reference: name, resolver: { hostDir } }),
      destination: any('ImageStore', { name, labels, platforms: [platform] }),
    }
    await this.unary(this.#protocol.transfer, request, namespace, Number.POSITIVE_INFINITY, undefined, signal)
  }

  /** Ids of the leases that have a label, optionally with this value. */
  async leases(namespace: string, label: string, value?: string): Promise<readonly string[]> {
    const filters = [`labels."${label}"${value === undefined ? '' : `=="${value}"`}`]
    const answer = await this.unary(this.#protocol.leaseList, { filters }, namespace)
    return answer.leases.map(({ id }) => id)
  }

  /** The IDs of everything that a lease holds. That may include a blob which has been deleted explicitly. */
  async leaseResources(namespace: string, id: string): Promise<Set<string>> {
    const { resources } = await this.unary(this.#protocol.leaseResources, { id }, namespace)
    return new Set(resources.map((resource) => resource.id))
  }

  /** Subscribes to the events in the given namespaces whose topics start with one of `topics`. */
  subscribe(namespaces: readonly string[], topics: readonly string[]): ClientReadableStream<EnvelopeMessage> {
    const filters = namespaces.flatMap((namespace) =>
      topics.map((topic) => `namespace==${namespace},topic~="^${topic}"`),
    )
    return this.stream(this.#protocol.subscribe, { filters }, undefined)
  }

  /** Extracts an event's image name or digest. Returns undefined for other topics. */
  decodeEvent(envelope: EnvelopeMessage): { name?: string; digest?: string } | undefined {
    return envelope.event === null
      ? undefined
      : this.#protocol.decodeEvent(envelope.topic, envelope.event.value)
  }

  async #unaryOrAbsent<Q extends object, A extends object>(
    method: Method<Q, A>,
    request: Q,
    namespace: string | undefined,
  ): Promise<A | undefined> {
    return this.unary(method, request, namespace).catch(ignoring(isNotFound))
  }

  /** Calls any method. */
  unary<Q extends object, A extends object>(
    method: Method<Q, A>,
    request: Q,
    namespace: string | undefined,
    timeoutMs: number = this.#callTimeoutMs,
    lease?: string,
    signal?: AbortSignal,
  ): Promise<A> {
    return new Promise((resolve, reject) => {
      const cancel = (): void => call.cancel()
      const call = this.#client.makeUnaryRequest(
        method.path,
        method.requestSerialize,
        method.responseDeserialize,
        request,
        metadataOf(namespace, lease),
        deadline(timeoutMs),
        (error, answer) => {
          this.#calls.delete(call)
          signal?.removeEventListener('abort', cancel)
          if (error !== null || answer === undefined) reject(toUnavailable(error))
          else resolve(answer)
        },
      )
      this.#calls.add(call)
      signal?.addEventListener('abort', cancel, { once: true })
    })
  }

  /** Opens any server stream. It emits raw gRPC errors. */
  stream<Q extends object, A extends object>(
    method: Method<Q, A>,
    request: Q,
    namespace: string | undefined,
    timeoutMs?: number,
  ): ClientReadableStream<A> {
    const stream = this.#client.makeServerStreamRequest(
      method.path,
      method.requestSerialize,
      method.responseDeserialize,
      request,
      metadataOf(namespace),
      timeoutMs === undefined ? {} : deadline(timeoutMs),
    )
    return this.#track(stream)
  }

  #track<S extends ClientReadableStream<object>>(stream: S): S {
    this.#calls.add(stream)
    // A cancelled stream may have no listener left, and an unhandled error event would crash the process.
    stream.on('error', () => {})
    stream.on('close', () => this.#calls.delete(stream))
    stream.on('status', () => this.#calls.delete(stream))
    return stream
  }
}

function deadline(timeoutMs: number): CallOptions {
  return { deadline: Date.now() + timeoutMs }
}

function metadataOf(namespace: string | undefined, lease?: string): Metadata {
  const metadata = new Metadata()
  if (lease !== undefined) metadata.set('containerd-lease', lease)
  if (namespace !== undefined) metadata.set('containerd-namespace', namespace)
  return metadata
}

function toContentInfo(info: ContentInfoMessage): ContentInfo | undefined {
  if (!isDigest(info.digest) || !Number.isSafeInteger(info.size) || info.size < 0) return undefined
  return { digest: sharedText(info.digest), sizeBytes: info.size, labels: info.labels }
}

const hasCode = (code: status) => (error: unknown) => (error as Partial<ServiceError> | null)?.code === code
export const isAlreadyStored = hasCode(status.ALREADY_EXISTS)
export const isNotFound = hasCode(status.NOT_FOUND)
export const isUnimplemented = hasCode(status.UNIMPLEMENTED)
const isTooLarge = hasCode(status.RESOURCE_EXHAUSTED)

/** Returns a rejection handler that ignores the expected gRPC errors. */
export function ignoring(isExpected: (error: unknown) => boolean): (error: unknown) => undefined {
  return (error) => {
    if (!(error instanceof StarlingError && isExpected(error.cause))) throw error
  }
}

/** Wraps a gRPC error in a one-line StarlingError. */
export function toUnavailable(error: unknown): StarlingError {
  if (error instanceof StarlingError) return error
  const { code, details } = (error ?? {}) as Partial<ServiceError>
  const text = typeof code === 'number' ? `${status[code] ?? code}: ${details ?? ''}` : String(error)
  // Strip the timestamp that grpc-js adds, so that repeated errors can be deduplicated.
  const reason = text.replaceAll(/ \(\d{4}-\d\d-\d\dT[\d:.]+Z\)/g, '').replace(/\.? Resolution note:.*/s, '')
  const line = reason.replaceAll(/\s+/g, ' ').trim().slice(0, 300)
  return new StarlingError('STORE_UNAVAILABLE', `a containerd API call failed (${line})`, {
    cause: error,
  })
}
