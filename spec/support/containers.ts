import { randomUUID } from 'node:crypto'
import { Client, credentials, Metadata } from '@grpc/grpc-js'
import protobuf from 'protobufjs'
import type { ImageView } from '../../lib/base/core/ops-view.ts'
import type { ClusterNode } from './cluster/node-process.ts'
import type { TestContainerd } from './containerd.ts'
import { eventually } from './eventually.ts'

const createRequest = protobuf
  .parse(`syntax = "proto3";
    message Named { string name = 1; }
    message Container { string id = 1; string image = 3; Named runtime = 4; Named spec = 5; }
    message Create { Container container = 1; }`)
  .root.lookupType('Create')

/**
 * Creates a container, so that `keepUsed` counts its image as in use until containerd's data is deleted. Unlike one from `ctr`, it
 * needs neither a process nor a snapshot.
 */
export async function createContainer(
  { socket }: Pick<TestContainerd, 'socket'>,
  image: string,
  id: string = randomUUID(),
): Promise<void> {
  const client = new Client(`unix://${socket}`, credentials.createInsecure(), {
    'grpc.use_local_subchannel_pool': 1,
  })
  const metadata = new Metadata()
  metadata.set('containerd-namespace', 'k8s.io')
  const container = {
    id,
    image,
    runtime: { name: 'io.containerd.runc.v2' },
    spec: { name: 'none' },
  }
  await new Promise<void>((resolve, reject) =>
    client.makeUnaryRequest(
      '/containerd.services.containers.v1.Containers/Create',
      (request) => Buffer.from(createRequest.encode(request).finish()),
      (response) => response,
      { container },
      metadata,
      (error) => (error ? reject(error) : resolve()),
    ),
  ).finally(() => client.close())
}

/** Waits until a node sees at least two kept copies of each image. */
export async function waitAllKept(node: ClusterNode, references: readonly string[]): Promise<void> {
  for (const reference of references) {
    const isKept = (image: ImageView) => image.reference === reference && (image.kept?.by.length ?? 0) >= 2
    await eventually(async () => (await node.ops<ImageView[]>('images')).some(isKept), {
      timeoutMs: 120_000,
      intervalMs: 250,
      what: `${node.name} sees two kept copies of ${reference}`,
    })
  }
}
