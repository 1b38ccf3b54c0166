import type { MethodDefinition } from '@grpc/grpc-js'
import protobuf, { type Type } from 'protobufjs/light.js'
import { protos } from './protos.precomputed.ts'

/** In all decoded API messages, unset fields have their protobuf default value. */
export interface ImageMessage {
  readonly name: string
  readonly labels: Readonly<Record<string, string>>
  readonly target: {
    readonly mediaType: string
    readonly digest: string
    readonly size: number
    readonly annotations?: Readonly<Record<string, string>>
  } | null
  /** Containerd sets it with every write. */
  readonly updatedAt?: { readonly seconds: number; readonly nanos: number } | null
}

export interface ContentInfoMessage {
  readonly digest: string
  readonly size: number
  readonly labels: Readonly<Record<string, string>>
}

/** A message of the content write stream. `action` is 0 for STAT, 1 for WRITE and 2 for COMMIT. */
export interface WriteMessage {
  readonly action: 0 | 1 | 2
  readonly ref?: string
  readonly total?: number
  readonly expected?: string
  readonly offset?: number
  readonly data?: Uint8Array
  readonly labels?: Readonly<Record<string, string>>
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
  readonly exports: Readonly<Record<string, string>>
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
  readonly labels: Readonly<Record<string, string>>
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

/** The containerd API methods that Starling uses. */
export interface Protocol {
  readonly version: Method<object, { version: string; revision: string }>
  readonly server: Method<object, { pid: number; pidns: number }>
  readonly plugins: Method<{ filters: readonly string[] }, { plugins: readonly PluginMessage[] }>
  readonly namespaces: Method<object, { namespaces: readonly { name: string }[] }>
  readonly namespaceDelete: Method<{ name: string }, object>
  readonly containerList: Method<{ filters: readonly string[] }, { container: ContainerMessage | null }>
  readonly imageGet: Method<{ name: string }, { image: ImageMessage | null }>
  readonly imageList: Method<{ filters?: readonly string[] }, { images: readonly ImageMessage[] }>
  readonly imageCreate: Method<{ image: ImageMessage }, object>
  readonly imageUpdate: Method<{ image: ImageMessage } & Masked, object>
  readonly imageDelete: Method<{ name: string }, object>
  readonly contentUpdate: Method<
    { info: { digest: string; labels: Readonly<Record<string, string>> } } & Masked,
    object
  >
  readonly contentWrite: Method<WriteMessage, { offset: number; digest: string }>
  readonly contentAbort: Method<{ ref: string }, object>
  readonly leaseCreate: Method<{ id: string; labels: Readonly<Record<string, string>> }, object>
  readonly leaseDelete: Method<{ id: string; sync: boolean }, object>
  readonly leaseAdd: Method<
    { id: string; resource: { id: string; type: 'content' | `snapshots/${string}` } },
    object
  >
  readonly leaseDrop: Protocol['leaseAdd']
  readonly contentDelete: Method<{ digest: string }, object>
  readonly leaseList: Method<{ filters: readonly string[] }, { leases: readonly { id: string }[] }>
  readonly contentInfo: Method<{ digest: string }, { info: ContentInfoMessage | null }>
  readonly contentList: Method<object, { info: readonly ContentInfoMessage[] }>
  readonly contentRead: Method<
    { digest: string; offset: number; size: number },
    { offset: number; data: Uint8Array }
  >
  /** CRI's PullImage, which always uses the `k8s.io` namespace. */
  readonly criPull: Method<{ image: { image: string } }, { imageRef: string }>
  readonly criImage: Method<{ image: { image: string } }, { image: CriImageMessage | null }>
  readonly criContainers: Method<
    { filter: { labelSelector: Readonly<Record<string, string>> } },
    { containers: readonly CriContainerMessage[] }
  >
  readonly criContainer: Method<
    { containerId: string },
    { status: { mounts: readonly { image: { image: string } | null }[] } | null }
  >
  readonly criSandbox: Method<{ podSandboxId: string; verbose: true }, { info: { info?: string } }>
  readonly transfer: Method<Record<'source' | 'destination', { typeUrl: string; value: object }>, object>
  readonly subscribe: Method<{ filters: readonly string[] }, EnvelopeMessage>
  /** Decodes an event payload. Returns undefined for topics that Starling ignores. */
  decodeEvent(topic: string, payload: Uint8Array): { name?: string; digest?: string } | undefined
}

const eventTypes: Readonly<Record<string, string>> = {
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

function createProtocol(): Protocol {
  return {
    version: methodOf('containerd.services.version.v1.Version', 'Version'),
    server: methodOf('containerd.services.introspection.v1.Introspection', 'Server'),
    plugins: methodOf('containerd.services.introspection.v1.Introspection', 'Plugins'),
    namespaces: methodOf('containerd.services.namespaces.v1.Namespaces', 'List'),
    namespaceDelete: methodOf('containerd.services.namespaces.v1.Namespaces', 'Delete'),
    containerList: methodOf('containerd.services.containers.v1.Containers', 'ListStream'),
    imageGet: methodOf('containerd.services.images.v1.Images', 'Get'),
    imageList: methodOf('containerd.services.images.v1.Images', 'List'),
    imageCreate: methodOf('containerd.services.images.v1.Images', 'Create'),
    imageUpdate: methodOf('containerd.services.images.v1.Images', 'Update'),
    imageDelete: methodOf('containerd.services.images.v1.Images', 'Delete'),
    contentUpdate: methodOf('containerd.services.content.v1.Content', 'Update'),
    contentWrite: methodOf('containerd.services.content.v1.Content', 'Write'),
    contentAbort: methodOf('containerd.services.content.v1.Content', 'Abort'),
    leaseCreate: methodOf('containerd.services.leases.v1.Leases', 'Create'),
    leaseDelete: methodOf('containerd.services.leases.v1.Leases', 'Delete'),
    leaseAdd: methodOf('containerd.services.leases.v1.Leases', 'AddResource'),
    leaseDrop: methodOf('containerd.services.leases.v1.Leases', 'DeleteResource'),
    contentDelete: methodOf('containerd.services.content.v1.Content', 'Delete'),
    leaseList: methodOf('containerd.services.leases.v1.Leases', 'List'),
    contentInfo: methodOf('containerd.services.content.v1.Content', 'Info'),
    contentList: methodOf('containerd.services.content.v1.Content', 'List'),
    contentRead: methodOf('containerd.services.content.v1.Content', 'Read'),
    criPull: methodOf('runtime.v1.ImageService', 'PullImage'),
    criImage: methodOf('runtime.v1.ImageService', 'ImageStatus'),
    criContainers: methodOf('runtime.v1.RuntimeService', 'ListContainers'),
    criContainer: methodOf('runtime.v1.RuntimeService', 'ContainerStatus'),
    criSandbox: methodOf('runtime.v1.RuntimeService', 'PodSandboxStatus'),
    transfer: methodOf('containerd.services.transfer.v1.Transfer', 'Transfer'),
    subscribe: methodOf('containerd.services.events.v1.Events', 'Subscribe'),
    decodeEvent(topic, payload) {
      const typeName = Object.hasOwn(eventTypes, topic) ? eventTypes[topic] : undefined
      if (typeName === undefined) return undefined
      return decode(root.lookupType(typeName), payload)
    },
  }
}

/** @throws Error if the `.proto` files lack the method */
export function methodOf<Request extends object, Response extends object>(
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
