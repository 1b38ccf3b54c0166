import type { Writable } from 'node:stream'
import { loadProtocol } from '../../lib/adapters/stores/containerd/protocol.ts'
import { createGrpcServer, found } from './grpc-server.ts'

/** The content of a scripted containerd. Tests modify it, with or without sending an event. */
export interface ScriptedState {
  version: string
  namespaces: string[]
  /** Image name → digest of the target, as text: it may be malformed. */
  images: Map<string, string>
  /** Digest → bytes. */
  contents: Map<string, Uint8Array>
  labels: Map<string, Record<string, string>>
}

export interface ScriptedContainerd {
  readonly state: ScriptedState
  /** How often each call was made. */
  readonly calls: Map<string, number>
  /** The number of open event streams. */
  subscribers(): number
  /** Sends an event with these encoded fields to all subscribers. */
  emit(topic: string, fields: Uint8Array, namespace?: string): void
  /** Sends the event `/images/…` or `/content/…` with its name or digest. */
  tell(topic: string, subject: string): void
  /** Ends all event streams. */
  breakEvents(): void
  stop(): void
}

/** Protobuf field 1 as a string. */
export function stringField(text: string): Uint8Array {
  const bytes = Buffer.from(text)
  const length = bytes.length
  const head = length < 128 ? [10, length] : [10, (length & 127) | 128, length >> 7]
  return Buffer.concat([Buffer.from(head), bytes])
}

/**
 * A scripted containerd API server. It simulates events of later versions, floods and malformed data, and works without
 * containerd installed. `startSmallContainerd` instead behaves correctly. Without `contentPath`, content is read over gRPC.
 */
export async function startScripted(socket: string, contentPath?: string): Promise<ScriptedContainerd> {
  const protocol = loadProtocol()
  const state: ScriptedState = {
    version: 'v2.1.0',
    namespaces: ['k8s.io'],
    images: new Map(),
    contents: new Map(),
    labels: new Map(),
  }
  const calls = new Map<string, number>()
  const listening = new Set<Writable>()
  const server = createGrpcServer()
  const counted =
    <Request, Response>(name: string, respond: (request: Request) => Response) =>
    (request: Request): Response => {
      calls.set(name, (calls.get(name) ?? 0) + 1)
      return respond(request)
    }
  const image = (name: string): object | undefined => {
    const digest = state.images.get(name)
    return digest === undefined ? undefined : { name, target: { digest, mediaType: '', size: 0 } }
  }
  const info = (digest: string): object | undefined => {
    const size = state.contents.get(digest)?.length
    return size === undefined ? undefined : { digest, size, labels: state.labels.get(digest) ?? {} }
  }
  const content = { type: 'io.containerd.content.v1', id: 'content', exports: { root: contentPath } }
  const plugins = contentPath === undefined ? [] : [content]

  server.unary(
    protocol.version,
    counted('version', () => ({ version: state.version })),
  )
  server.unary(
    protocol.plugins,
    counted('plugins', () => ({ plugins })),
  )
  server.unary(
    protocol.namespaces,
    counted('namespaces', () => ({ namespaces: state.namespaces.map((name) => ({ name })) })),
  )
  server.unary(
    protocol.imageGet,
    counted('imageGet', ({ name }) => ({ image: found(image(name)) })),
  )
  server.unary(
    protocol.imageList,
    counted('imageList', () => ({ images: [...state.images.keys()].map(image) })),
  )
  server.unary(
    protocol.contentInfo,
    counted('contentInfo', ({ digest }) => ({ info: found(info(digest)) })),
  )
  server.list(
    protocol.contentList,
    counted('contentList', () => [...state.contents.keys()].map((digest) => ({ info: [info(digest)] }))),
  )
  server.list(
    protocol.contentRead,
    counted('contentRead', ({ digest, offset }) => [
      { data: found(state.contents.get(digest)).subarray(offset) },
    ]),
  )
  server.stream(
    protocol.subscribe,
    counted('subscribe', (call) => {
      listening.add(call)
      for (const end of ['cancelled', 'error']) call.on(end, () => listening.delete(call))
    }),
  )
  await server.listen(socket)
  const emit = (topic: string, fields: Uint8Array, namespace = 'k8s.io'): void => {
    for (const call of listening) call.write({ namespace, topic, event: { type_url: '', value: fields } })
  }
  return {
    state,
    calls,
    subscribers: () => listening.size,
    emit,
    tell: (topic, subject) => emit(topic, stringField(subject)),
    breakEvents() {
      for (const call of listening) call.end()
      listening.clear()
    },
    stop: server.stop,
  }
}
