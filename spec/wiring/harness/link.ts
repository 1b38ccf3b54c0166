// The network in front of a holder's mirror, which a test can slow down or interrupt.

import { once } from 'node:events'
import { connect, createServer } from 'node:net'
import { pipeline } from 'node:stream/promises'
import { ports } from './node.ts'

export interface Link extends Disposable {
  /** Each chunk from the holder waits for this. `offset` counts the earlier bytes of its connection. */
  beforeChunk: ((sizeBytes: number, offset: number) => unknown) | undefined
  /** The bytes that the holder has sent so far. */
  sentBytes: number
}

/** Forwards the mirror's port from the address that peers know to the one on which the holder listens. */
export async function startLink(address: string, listenAddress: string): Promise<Link> {
  const closed = new AbortController()
  const server = createServer((peer) => {
    const holder = connect({ host: listenAddress, port: ports.registry })
    const close = () => [peer, holder].map((socket) => socket.destroy())
    pipeline(peer, holder, { signal: closed.signal }).catch(close)
    pipeline(holder, pace, peer).catch(close)
  })
  const link: Link = {
    beforeChunk: undefined,
    sentBytes: 0,
    [Symbol.dispose]() {
      closed.abort()
      server.close()
    },
  }

  async function* pace(chunks: AsyncIterable<Buffer>) {
    let offset = 0
    for await (const chunk of chunks) {
      await link.beforeChunk?.(chunk.length, offset)
      offset += chunk.length
      link.sentBytes += chunk.length
      yield chunk
    }
  }

  await once(server.listen(ports.registry, address), 'listening')
  return link
}
