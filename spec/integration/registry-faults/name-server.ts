import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { elapse } from '../../support/elapse.ts'
import { type FaultCase, slowMs } from './cases.ts'

const headerBytes = 12
const addressType = 1
/** REFUSED, NXDOMAIN and SERVFAIL (RFC 1035, 4.1.1). DNS has no connection to close, so the name disappears instead. */
const responseCodes = { refused: 5, closed: 3, '5xx': 2, slow: 0, none: 0 }

/**
 * Resolves every name to its own address.
 * @param faultOf `client` differs for each source and type of query, because a lookup requests two types
 */
export async function startNameServer(
  address: string,
  faultOf: (name: string, client: string) => FaultCase['how'] | undefined,
): Promise<Disposable> {
  let isOpen = true
  const socket = createSocket('udp4', async (query, from) => {
    const labels: string[] = []
    let at = headerBytes
    for (; query.readUInt8(at) > 0; at += query.readUInt8(at) + 1)
      labels.push(query.toString('latin1', at + 1, at + 1 + query.readUInt8(at)))
    const type = query.readUInt16BE(at + 1)
    const how = faultOf(labels.join('.'), `${from.address} ${address} ${type}`) ?? 'none'
    if (how === 'dropped') return
    if (how === 'slow') await elapse(slowMs, "the name server's latency")
    const code = labels.at(-1) === 'test' ? responseCodes[how] : responseCodes.closed
    const hasRecord = code === 0 && type === addressType
    const header = [...query.subarray(0, 2), 0x81, 0x80 | code, 0, 1, 0, Number(hasRecord), 0, 0, 0, 0]
    const record = [
      0xc0,
      headerBytes,
      0,
      addressType,
      0,
      1,
      0,
      0,
      0,
      0,
      0,
      4,
      ...address.split('.').map(Number),
    ]
    const response = [...header, ...query.subarray(headerBytes, at + 5), ...(hasRecord ? record : [])]
    if (isOpen) socket.send(Buffer.from(response), from.port, from.address)
  })
  await once(socket.bind(53, address), 'listening')
  return {
    [Symbol.dispose]() {
      isOpen = false
      socket.close()
    },
  }
}
