import type { DatagramTransport } from './messaging.ts'

type Listener = Parameters<DatagramTransport['onDatagram']>[0]

/** Demultiplexes a datagram transport by the first byte. Unlisted values go to membership. */
export function splitDatagrams<Name extends string>(
  datagrams: DatagramTransport,
  versions: Readonly<Record<Name, number>>,
): Readonly<Record<Name | 'membership', DatagramTransport>> {
  const listeners = new Map<number | undefined, Listener>()
  const known = new Set<number | undefined>(Object.values(versions))
  datagrams.onDatagram((from, body, replyTo) => {
    listeners.get(known.has(body[0]) ? body[0] : undefined)?.(from, body, replyTo)
  })
  const part = (version: number | undefined): DatagramTransport => ({
    send: (to, body, recipient) => datagrams.send(to, body, recipient),
    available: () => datagrams.available(),
    onDatagram: (listener) => void listeners.set(version, listener),
  })
  const parts = Object.entries<number>(versions).map(([name, version]) => [name, part(version)])
  return { ...Object.fromEntries(parts), membership: part(undefined) }
}
