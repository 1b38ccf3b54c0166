import type { MethodDefinition } from '@grpc/grpc-js'
import protobuf, { type Type } from 'protobufjs/light.js'
import type { Labels } from '../../../base/core/image-writer.ts'
import { protos } from './protos.precomputed.ts'

/** In all decoded API messages, unset fields have their protobuf default value. */
export interface ImageMessage {
  readonly name: string
  readonly labels: Labels
  readonly target: {
    readonly mediaType: string
    readonly digest: string
    readonly size: number
    readonly annotations?: Labels
  } | null
  /** Containerd sets it with every write. */
  readonly updatedAt?: { readonly seconds: number; readonly nanos: number } | null
}

export interface ContentInfoMessage {
  readonly digest: string
  readonly size: number
  readonly labels: Labels
}

/** A message of the content write stream. `action` is 0 for STAT, 1 for WRITE and 2 for COMMIT. */
export interface WriteMessage {
  readonly action: 0 | 1 | 2
  readonly ref?: string
  readonly total?: number
  readonly expected?: string
  readonly offset?: number
  readonly data?: Uint8Array
  readonly labels?: Labels
}

interface Masked {
  readonly updateMask: { readonly paths: readonly string[] }
}

export interface EnvelopeMessage {
  readonly namespace: string
  readonly topic: string
  readonly event: { readonly value: Uint8Array } | null
}

export interface PluginMessage {
  readonly type: string
  readonly id: string
  readonly exports: Labels
  /** The error that prevented the plugin from loading. */
  readonly initErr: { readonly message: string } | null
}

export interface ContainerMessage {
  readonly id: string
  readonly image: string
  readonly snapshotter: string
  readonly createdAt: { readonly seconds: number; readonly nanos: number } | null
}

export interface CriContainerMessage {
  readonly id: string
  /** The digest of the image's configuration, or a name with a digest. */
  readonly imageRef: string
  readonly state: number
  /** In Unix nanoseconds. */
  readonly createdAt: number
  readonly labels: Labels
  readonly podSandboxId: string
  readonly metadata: { readonly name: string; readonly attempt: number } | null
  readonly image: { readonly image: string; readonly userSpecifiedImage: string } | null
}

export interface CriImageMessage {
  readonly id: string
  readonly repoTags: readonly string[]
  readonly repoDigests: readonly string[]
}

export type Method<Request extends object, Response extends object> = MethodDefinition<Request, Response>

interface LeaseResource {
  readonly id: string
  readonly resource: { readonly id: string; readonly type: 'content' | `snapshots/${string}` }
}

interface Filtered {
  readonly filters?: readonly string[]
}

/** The containerd API methods that Starling uses. */
export type Protocol = Readonly<ReturnType<typeof createProtocol>>

const eventTypes: Labels = {
  '/images/create': 'containerd.services.images.v1.ImageCreate',
  '/images/update': 'containerd.services.images.v1.ImageUpdate',
  '/images/delete': 'containerd.services.images.v1.ImageDelete',
  '/containers/create': 'containerd.services.containers.v1.ContainerCreate',
  '/content/create': 'containerd.events.ContentCreate',
  '/content/delete': 'containerd.events.ContentDelete',
}

const root = protobuf.Root.fromJSON(protos)
let loaded: Protocol | undefined

/** Creates the methods, once for each process or worker. */
export function loadProtocol(): Protocol {
  loaded ??= createProtocol()
  return loaded
}

function createProtocol() {
  const api = (service: string) => `containerd.services.${service.toLowerCase()}.v1.${service}`
  return {
    version: methodOf<object, { version: string; revision: string }>(api('Version'), 'Version'),
    server: methodOf<object, { pid: number; pidns: number }>(api('Introspection'), 'Server'),
    plugins: methodOf<Filtered, { plugins: readonly PluginMessage[] }>(api('Introspection'), 'Plugins'),
    namespaces: methodOf<object, { namespaces: readonly { name: string }[] }>(api('Namespaces'), 'List'),
    namespaceDelete: methodOf<{ name: string }>(api('Namespaces'), 'Delete'),
    containerList: methodOf<Filtered, { container: ContainerMessage | null }>(
      api('Containers'),
      'ListStream',
    ),
    imageGet: methodOf<{ name: string }, { image: ImageMessage | null }>(api('Images'), 'Get'),
    imageList: methodOf<Filtered, { images: readonly ImageMessage[] }>(api('Images'), 'List'),
    imageCreate: methodOf<{ image: ImageMessage }>(api('Images'), 'Create'),
    imageUpdate: methodOf<{ image: ImageMessage } & Masked>(api('Images'), 'Update'),
    imageDelete: methodOf<{ name: string }>(api('Images'), 'Delete'),
    contentUpdate: methodOf<{ info: { digest: string; labels: Labels } } & Masked>(api('Content'), 'Update'),
    contentWrite: methodOf<WriteMessage, { offset: number; digest: string }>(api('Content'), 'Write'),
    contentAbort: methodOf<{ ref: string }>(api('Content'), 'Abort'),
    leaseCreate: methodOf<{ id: string; labels: Labels }>(api('Leases'), 'Create'),
    leaseDelete: methodOf<{ id: string; sync: boolean }>(api('Leases'), 'Delete'),
    leaseAdd: methodOf<LeaseResource>(api('Leases'), 'AddResource'),
    leaseDrop: methodOf<LeaseResource>(api('Leases'), 'DeleteResource'),
    leaseResources: methodOf<{ id: string }, { resources: readonly { id: string }[] }>(
      api('Leases'),
      'ListResources',
    ),
    contentDelete: methodOf<{ digest: string }>(api('Content'), 'Delete'),
    leaseList: methodOf<Filtered, { leases: readonly { id: string }[] }>(api('Leases'), 'List'),
    contentInfo: methodOf<{ digest: string }, { info: ContentInfoMessage | null }>(api('Content'), 'Info'),
    contentList: methodOf<object, { info: readonly ContentInfoMessage[] }>(api('Content'), 'List'),
    contentRead: methodOf<
      { digest: string; offset: number; size: number },
      { offset: number; data: Uint8Array }
    >(api('Content'), 'Read'),
    /** CRI's PullImage, which always uses the `k8s.io` namespace. */
    criPull: methodOf<{ image: { image: string } }, { imageRef: string }>(
      'runtime.v1.ImageService',
      'PullImage',
    ),
    criImage: methodOf<{ image: { image: string } }, { image: CriImageMessage | null }>(
      'runtime.v1.ImageService',
      'ImageStatus',
    ),
    criContainers: methodOf<
      { filter: { labelSelector: Labels } },
      { containers: readonly CriContainerMessage[] }
    >('runtime.v1.RuntimeService', 'ListContainers'),
    criContainer: methodOf<
      { containerId: string },
      { status: { mounts: readonly { image: { image: string } | null }[] } | null }
    >('runtime.v1.RuntimeService', 'ContainerStatus'),
    criSandbox: methodOf<{ podSandboxId: string; verbose: true }, { info: { info?: string } }>(
      'runtime.v1.RuntimeService',
      'PodSandboxStatus',
    ),
    transfer: methodOf<Record<'source' | 'destination', { typeUrl: string; value: object }>>(
      api('Transfer'),
      'Transfer',
    ),
    subscribe: methodOf<Filtered, EnvelopeMessage>(api('Events'), 'Subscribe'),
    /** Decodes an event payload. Returns undefined for topics that Starling ignores. */
    decodeEvent(topic: string, payload: Uint8Array): { name?: string; digest?: string } | undefined {
      const typeName = Object.hasOwn(eventTypes, topic) ? eventTypes[topic] : undefined
      if (typeName === undefined) return undefined
      return decode(root.lookupType(typeName), payload)
    },
  }
}

/** @throws Error if the `.proto` files lack the method */
export function methodOf<Request extends object, Response extends object = object>(
  service: string,
  name: string,
): Method<Request, Response> {
  const method = root.lookupService(service).methods[name]
  method?.resolve()
  const { resolvedRequestType: request, resolvedResponseType: response } = method ?? {}
  if (!request || !response) throw new Error(`the protocol files lack ${service}.${name}`)
  return {
    path: `/${service}/${name}`,
    requestStream: method?.requestStream === true,
    responseStream: method?.responseStream === true,
    requestSerialize: (value) => encode(request, value),
    requestDeserialize: (bytes) => decode(request, bytes),
    responseSerialize: (value) => encode(response, value),
    responseDeserialize: (bytes) => decode(response, bytes),
  }
}

function encode(type: Type, value: object): Buffer {
  return bufferOf(type.encode(type.fromObject(value)).finish())
}

function decode<Message>(type: Type, bytes: Uint8Array): Message {
  return type.toObject(type.decode(bufferOf(bytes)), { longs: Number, defaults: true }) as Message
}

function bufferOf(bytes: Uint8Array): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
}
