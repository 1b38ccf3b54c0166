import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { elapse } from './elapse.ts'

const headerBytes = 12
const addressType = 1
/** RFC 1035, 4.1.1. */
const responseCodes = { NOERROR: 0, SERVFAIL: 2, NXDOMAIN: 3, REFUSED: 5 }

export interface DnsFault {
  /** `Infinity` drops the query. */
  readonly delayMs?: number
  readonly status?: keyof typeof responseCodes
}

/**
 * Resolves every name under `.test` to its own address.
 * @param faultOf `client` differs for each source and type of query, because a lookup requests two types
 */
export async function startNameServer(
  address: string,
  faultOf: (name: string, client: string) => DnsFault | undefined,
): Promise<Disposable> {
  let isOpen = true
  const socket = createSocket('udp4', async (query, from) => {
    const labels: string[] = []
    let at = headerBytes
    for (; query.readUInt8(at) > 0; at += query.readUInt8(at) + 1)
      labels.push(query.toString('latin1', at + 1, at + 1 + query.readUInt8(at)))
    const type = query.readUInt16BE(at + 1)
    const { delayMs = 0, status = 'NOERROR' } =
      faultOf(labels.join('.'), `${from.address} ${address} ${type}`) ?? {}
    if (delayMs === Infinity) return
    if (delayMs > 0) await elapse(delayMs, "the name server's latency")
    const code = labels.at(-1) === 'test' ? responseCodes[status] : responseCodes.NXDOMAIN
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
