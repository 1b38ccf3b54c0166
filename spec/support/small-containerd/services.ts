// Containerd's own API: images, content, leases and events.

import { hash } from 'node:crypto'
import { renameSync, writeFileSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type Metadata as CallMetadata, status } from '@grpc/grpc-js'
import { loadProtocol, type WriteMessage } from '../../../lib/adapters/stores/containerd/protocol.ts'
import { found, type GrpcServer, grpcError } from '../grpc-server.ts'
import { matches } from './filters.ts'
import { type Metadata, updatedLabels } from './metadata.ts'

const protocol = loadProtocol()
const exists = () => grpcError(status.ALREADY_EXISTS, 'already exists')
const namespaceOf = (store: Metadata, call: CallMetadata) =>
  store.in(String(call.get('containerd-namespace')[0]))

export function serveImages(server: GrpcServer, store: Metadata): void {
  server.unary(protocol.imageGet, ({ name }, call) => ({
    image: found(namespaceOf(store, call).images.get(name)),
  }))
  server.unary(protocol.imageList, ({ filters }, call) => ({
    images: [...namespaceOf(store, call).images.values()].filter((image) => matches(image, filters)),
  }))
  server.unary(protocol.imageCreate, ({ image }, call) => {
    const namespace = namespaceOf(store, call)
    if (namespace.images.has(image.name)) throw exists()
    store.putImage(namespace, image)
  })
  server.unary(protocol.imageUpdate, ({ image, updateMask }, call) => {
    const namespace = namespaceOf(store, call)
    const [old, paths] = [found(namespace.images.get(image.name)), updateMask?.paths ?? []]
    const { target } = paths.length === 0 || paths.includes('target') ? image : old
    store.putImage(namespace, { ...old, target, labels: updatedLabels(old.labels, image.labels, paths) })
  })
  server.unary(protocol.imageDelete, ({ name }, call) => {
    const namespace = namespaceOf(store, call)
    store.deleteImage(namespace, found(namespace.images.get(name)).name)
  })
}

export function serveLeases(server: GrpcServer, store: Metadata): void {
  const leaseOf = (id: string, call: CallMetadata) => found(namespaceOf(store, call).leases.get(id))
  server.unary(protocol.leaseCreate, ({ id, labels }, call) => {
    const { leases } = namespaceOf(store, call)
    if (leases.has(id)) throw exists()
    leases.set(id, { id, labels, resources: new Set() })
  })
  server.unary(protocol.leaseDelete, ({ id, sync }, call) => {
    namespaceOf(store, call).leases.delete(leaseOf(id, call).id)
    if (sync) store.collect()
  })
  server.unary(protocol.leaseList, ({ filters }, call) => ({
    leases: [...namespaceOf(store, call).leases.values()].filter((lease) => matches(lease, filters)),
  }))
  server.unary(
    protocol.leaseAdd,
    ({ id, resource }, call) => void leaseOf(id, call).resources.add(resource.id),
  )
  server.unary(
    protocol.leaseDrop,
    ({ id, resource }, call) => void leaseOf(id, call).resources.delete(resource.id),
  )
  server.unary(protocol.leaseResources, ({ id }, call) => ({
    resources: [...leaseOf(id, call).resources].map((id) => ({ id })),
  }))
}

/** @param beforeUpdate delays each change of labels */
export function serveContent(server: GrpcServer, store: Metadata, beforeUpdate: () => Promise<void>): void {
  const infoOf = (digest: string, call: CallMetadata) => found(namespaceOf(store, call).contents.get(digest))
  server.unary(protocol.contentInfo, ({ digest }, call) => ({ info: infoOf(digest, call) }))
  server.list(protocol.contentList, ({ filters }: { filters?: string[] }, call) => [
    { info: [...namespaceOf(store, call).contents.values()].filter((info) => matches(info, filters)) },
  ])
  server.list(protocol.contentRead, async ({ digest, offset }, call) => [
    { offset, data: (await readFile(store.blobFile(infoOf(digest, call).digest))).subarray(offset) },
  ])
  server.unary(protocol.contentUpdate, async ({ info: { digest, labels }, updateMask }, call) => {
    await beforeUpdate()
    const old = infoOf(digest, call)
    namespaceOf(store, call).contents.set(digest, {
      ...old,
      labels: updatedLabels(old.labels, labels, updateMask.paths),
    })
  })
  server.unary(protocol.contentDelete, ({ digest }, call) => {
    const namespace = namespaceOf(store, call)
    namespace.contents.delete(infoOf(digest, call).digest)
    store.emit(namespace, '/content/delete', digest)
  })
  // An unfinished write ends with its stream.
  server.unary(protocol.contentAbort, () => {})
  server.stream(protocol.contentWrite, (call) => {
    const write = writer(store, call.metadata)
    call.on('end', () => call.end())
    call.on('data', (message: Required<WriteMessage>) => {
      try {
        call.write(write(message))
      } catch (error) {
        call.emit('error', error)
      }
    })
  })
}

/** Handles the messages of one write. A blob of another namespace needs no data. */
function writer(store: Metadata, call: CallMetadata) {
  const namespace = namespaceOf(store, call)
  const lease = namespace.leases.get(String(call.get('containerd-lease')[0]))
  const chunks: Uint8Array[] = []
  let sharedSize: number | undefined
  let isFirst = true
  return ({ action, expected, data, labels }: Required<WriteMessage>) => {
    if (namespace.contents.has(expected)) {
      lease?.resources.add(expected)
      throw exists()
    }
    if (isFirst) sharedSize = store.sharedSize(expected)
    isFirst = false
    if (data.length > 0) chunks.push(data)
    const offset = sharedSize ?? chunks.reduce((sum, { length }) => sum + length, 0)
    if (action !== 2) return { action, offset }
    if (sharedSize === undefined) {
      const [bytes, draft] = [Buffer.concat(chunks), join(store.contentPath, 'draft')]
      if (`sha256:${hash('sha256', bytes)}` !== expected)
        throw grpcError(status.FAILED_PRECONDITION, 'unexpected commit digest')
      writeFileSync(draft, bytes)
      renameSync(draft, store.blobFile(expected))
    }
    lease?.resources.add(expected)
    store.addBlob(namespace, { digest: expected, size: offset, labels })
    return { action, offset, digest: expected }
  }
}

export function serveEvents(server: GrpcServer, { events }: Metadata): void {
  server.stream(protocol.subscribe, (call) => {
    const send = (envelope: object) => matches(envelope, call.request.filters) && call.write(envelope)
    events.on('event', send)
    for (const end of ['cancelled', 'error']) call.on(end, () => events.off('event', send))
  })
}
