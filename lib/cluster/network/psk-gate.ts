import { randomBytes } from 'node:crypto'
import type { MessageStream } from '@libp2p/interface'
import type { Keyring } from '../../base/core/credentials.ts'
import type { ChannelRole } from '../trust/channel-proof.ts'
import {
  deriveChannelKey,
  makeDialerPreamble,
  makeListenerPreamble,
  preambleSaltSizeBytes,
  preambleSizeBytes,
  readDialerPreamble,
  readListenerPreamble,
} from '../trust/psk-handshake.ts'
import { readStream } from './frame-stream.ts'
import { GateError } from './gate-error.ts'

/**
 * Gate 1 of the p2p port. Each side's first bytes prove that it knows a PSK in the keyring. The listener sends nothing
 * to a client without the PSK.
 * @returns the key that binds the rest of the handshake to the PSK (see `ChannelBinding`)
 * @throws GateError
 */
export function passPskGate(
  stream: MessageStream,
  role: ChannelRole,
  keyring: Keyring,
  signal: AbortSignal,
): Promise<Uint8Array> {
  return role === 'dialer' ? dial(stream, keyring, signal) : listen(stream, keyring, signal)
}

async function dial(stream: MessageStream, [psk]: Keyring, signal: AbortSignal): Promise<Uint8Array> {
  const salt = randomBytes(preambleSaltSizeBytes)
  stream.send(makeDialerPreamble(psk, salt))
  const answer = await readPreamble(stream, 'dialer', signal)
  const listenerSalt = readListenerPreamble(psk, salt, answer)
  if (listenerSalt === undefined) {
    throw new GateError('psk', 'wrong-key', 'the peer did not prove that it knows the PSK')
  }
  return deriveChannelKey(psk, salt, listenerSalt)
}

async function listen(stream: MessageStream, keyring: Keyring, signal: AbortSignal): Promise<Uint8Array> {
  const received = await readPreamble(stream, 'listener', signal)
  const matched = readDialerPreamble(keyring, received)
  if (matched === undefined) {
    throw new GateError('psk', 'wrong-key', "the peer's handshake matches no PSK in the keyring")
  }
  const salt = randomBytes(preambleSaltSizeBytes)
  stream.send(makeListenerPreamble(matched.psk, matched.salt, salt))
  return deriveChannelKey(matched.psk, matched.salt, salt)
}

async function readPreamble(
  stream: MessageStream,
  role: ChannelRole,
  signal: AbortSignal,
): Promise<Uint8Array> {
  let received: Uint8Array = new Uint8Array()
  try {
    return await readStream(stream, signal, (chunk) => {
      received = Buffer.concat([received, chunk])
      if (received.length < preambleSizeBytes) return undefined
      return { value: received.subarray(0, preambleSizeBytes), rest: received.subarray(preambleSizeBytes) }
    })
  } catch (error) {
    if (signal.aborted) throw new GateError('psk', 'silent', 'the PSK handshake timed out', error)
    // Membership probes unresponsive nodes with a TCP connection that sends no data.
    if (role === 'listener' && received.length === 0) {
      throw new GateError('psk', 'empty', 'the peer closed the connection without sending data', error)
    }
    const hint = role === 'dialer' ? '; it may have a different PSK' : ''
    throw new GateError(
      'psk',
      'closed',
      `the peer closed the connection during the PSK handshake${hint}`,
      error,
    )
  }
}
