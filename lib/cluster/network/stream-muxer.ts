import type { StreamMuxerFactory } from '@libp2p/interface'
import { type YamuxMuxerInit, yamux } from '@libp2p/yamux'
import { StreamState, type YamuxStream } from '@libp2p/yamux/stream'
import { KeepAlive } from './keep-alive.ts'

/** A quarter of the initial stream window (yamux specification, "Flow Control"). */
const windowUpdateThresholdBytes = 64 * 1024
/** Yamux specification, "Framing". */
const frameTypeOffset = 1
const dataFrame = 0

/**
 * Tunes yamux for fewer writes, because per-write overhead dominates with small messages. Header and payload are
 * written together. Window updates are batched; otherwise they would make up half of all frames.
 */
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
        const open = muxer.onCreateStream.bind(muxer)
        muxer.onCreateStream = () => batchWindowUpdates(open())
        const accept = muxer.onRemoteStream.bind(muxer)
        muxer.onRemoteStream = (stream) => accept(batchWindowUpdates(stream))
        return muxer
      },
    }
  }
}

function batchWindowUpdates(stream: YamuxStream): YamuxStream {
  let usedBytes = 0
  const take = stream.handleData.bind(stream)
  stream.handleData = (frame) => {
    usedBytes += frame.header.length
    take(frame)
  }
  const renew = stream.sendWindowUpdate.bind(stream)
  stream.sendWindowUpdate = () => {
    // Never skip an update before the stream is established: it carries the SYN or ACK flag.
    if (stream.state === StreamState.Established && usedBytes < windowUpdateThresholdBytes) return
    // A paused stream sends no window update, so keep the count.
    if (stream.state !== StreamState.Paused) usedBytes = 0
    renew()
  }
  return stream
}
