import type { IncomingMessage } from 'node:http'
import { request } from 'node:https'
import type { ClusterNode } from '../../support/cluster/node-process.ts'
import { elapse } from '../../support/elapse.ts'

export interface Reading {
  /** Closes the connection after this many bytes. */
  readonly stopAtBytes: number
  /** The pause after each chunk. */
  readonly pauseMs?: number
  readonly signal?: AbortSignal
}

export interface ReadEnd {
  readonly status: number
  readonly bytes: number
  readonly durationMs: number
}

/** Reads and discards the start of a body over a new connection. An abort ends the read without an error. */
export async function readSome(node: ClusterNode, path: string, reading: Reading): Promise<ReadEnd> {
  const { stopAtBytes, pauseMs = 0, signal } = reading
  const tls = await node.clientTls()
  const startedMs = performance.now()
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    const outgoing = request(new URL(path, node.registryUrl), { ...tls, agent: false })
    outgoing.on('error', reject)
    outgoing.once('response', resolve)
    outgoing.end()
  })
  signal?.addEventListener('abort', () => response.destroy(), { once: true })
  let bytes = 0
  try {
    for await (const chunk of response as AsyncIterable<Buffer>) {
      bytes += chunk.length
      if (bytes >= stopAtBytes) break
      if (pauseMs > 0) await elapse(pauseMs, 'a slow client', signal === undefined ? {} : { signal })
    }
  } catch (error) {
    if (signal?.aborted !== true) throw error
  }
  response.destroy()
  return { status: response.statusCode ?? 0, bytes, durationMs: performance.now() - startedMs }
}
