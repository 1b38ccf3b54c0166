import type { MessageStream } from '@libp2p/interface'

/**
 * Waits until the write buffer holds at most `maxBufferedBytes`. The stream's `onDrain` is unsuitable: in libp2p 3.3 it
 * stays resolved after the first drain, which hides later backpressure.
 * @throws the signal's abort reason, or Error if the stream closes
 */
export async function whenDrained(
  stream: MessageStream,
  maxBufferedBytes: number,
  signal: AbortSignal,
): Promise<void> {
  while (stream.writeBufferLength > maxBufferedBytes) {
    signal.throwIfAborted()
    if (isStreamClosed(stream)) throw new Error('the stream was closed')
    await nextEvent(stream, signal)
  }
  signal.throwIfAborted()
}

/** Whether the stream is closed, aborted or reset. */
export function isStreamClosed(stream: MessageStream): boolean {
  return stream.status === 'closed' || stream.status === 'aborted' || stream.status === 'reset'
}

function nextEvent(stream: MessageStream, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const settle = () => {
      stream.removeEventListener('drain', settle)
      stream.removeEventListener('idle', settle)
      stream.removeEventListener('close', settle)
      signal.removeEventListener('abort', settle)
      resolve()
    }
    stream.addEventListener('drain', settle)
    stream.addEventListener('idle', settle)
    stream.addEventListener('close', settle)
    signal.addEventListener('abort', settle)
  })
}
