import { rmSync } from 'node:fs'
import {
  type Metadata,
  Server,
  ServerCredentials,
  type ServerDuplexStream,
  type ServerUnaryCall,
  type ServerWritableStream,
  type sendUnaryData,
  status,
} from '@grpc/grpc-js'
import type { Method } from '../../lib/adapters/stores/containerd/protocol.ts'

/** An error that the client receives with this gRPC status. */
export const grpcError = (code: status, details: string) =>
  Object.assign(new Error(details), { code, details })

/** @throws NOT_FOUND */
export function found<T>(value: T | undefined): T {
  if (value === undefined) throw grpcError(status.NOT_FOUND, 'not found')
  return value
}

export type GrpcServer = ReturnType<typeof createGrpcServer>

/** A server for containerd's stand-ins. A method without a handler is UNIMPLEMENTED. */
export function createGrpcServer() {
  const server = new Server({ 'grpc.enable_channelz': 0 })
  const add = <Q extends object, A extends object>(method: Method<Q, A>, handler: (...args: never) => void) =>
    server.addService({ method }, { method: handler as () => void })
  return {
    unary<Q extends object, A extends object>(
      method: Method<Q, A>,
      respond: (request: Q, metadata: Metadata, signal: AbortSignal) => unknown,
    ): void {
      add(method, (call: ServerUnaryCall<Q, object>, done: sendUnaryData<object>) => {
        const cancelled = new AbortController()
        call.once('cancelled', () => cancelled.abort())
        Promise.try(respond, call.request, call.metadata, cancelled.signal).then(
          (response) => done(null, response ?? {}),
          done,
        )
      })
    },
    /** A stream of responses that ends after these. */
    list<Q extends object, A extends object>(
      method: Method<Q, A>,
      respond: (request: Q, metadata: Metadata) => readonly object[] | Promise<readonly object[]>,
    ): void {
      add(method, async (call: ServerWritableStream<Q, object>) => {
        try {
          for (const response of await respond(call.request, call.metadata)) call.write(response)
          call.end()
        } catch (error) {
          call.emit('error', error)
        }
      })
    },
    /** The handler ends the stream itself. */
    stream<Q extends object, A extends object>(
      method: Method<Q, A>,
      handle: (call: ServerDuplexStream<Q, object> & { readonly request: Q }) => void,
    ): void {
      add(method, handle)
    },
    listen(socket: string): Promise<void> {
      rmSync(socket, { force: true })
      return new Promise((resolve, reject) =>
        server.bindAsync(`unix:${socket}`, ServerCredentials.createInsecure(), (error) =>
          error === null ? resolve() : reject(error),
        ),
      )
    },
    stop: () => server.forceShutdown(),
  }
}
