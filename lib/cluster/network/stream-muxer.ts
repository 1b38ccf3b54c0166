import type { StreamMuxerFactory } from '@libp2p/interface'
import { type YamuxMuxerInit, yamux } from '@libp2p/yamux'
import { KeepAlive } from './keep-alive.ts'

/** Yamux specification, "Framing". */
const frameTypeOffset = 1
const dataFrame = 0

/** Yamux that writes each frame's header and payload together, because per-write overhead dominates with small messages. */
export function streamMuxer(init: YamuxMuxerInit): () => StreamMuxerFactory {
  // yamux's keep-alive ignores unanswered pings, so `KeepAlive` replaces it.
  const create = yamux({ ...init, enableKeepAlive: false })
  return () => {
    const factory = create()
    const keepAlive = new KeepAlive()
    return {
      protocol: factory.protocol,
      createStreamMuxer(connection) {
        const muxer = factory.createStreamMuxer(connection)
        const send = muxer.send.bind(muxer)
        const onDataSent = keepAlive.watch(muxer, connection)
        muxer.send = (frame) => {
          const bytes = frame.subarray()
          if (bytes[frameTypeOffset] === dataFrame) onDataSent()
          return send(bytes)
        }
        return muxer
      },
    }
  }
}
