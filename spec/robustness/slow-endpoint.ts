import { once } from 'node:events'
import { mkdir, writeFile } from 'node:fs/promises'
import { type AddressInfo, connect, createServer } from 'node:net'
import { join } from 'node:path'
import { pipeline } from 'node:stream'
import { Bucket } from '../support/bucket.ts'

/** A second port of a registry, like a pull-through cache behind a slow or long link. */
export interface SlowEndpoint extends Disposable {
  /** `address:port` */
  readonly host: string
  /** Writes an operator's hosts.toml that downloads from this endpoint, but resolves tags at the registry. */
  writeHostsFile(certsDir: string): Promise<void>
}

export interface EndpointLink {
  readonly rateMbit: number
  /** Delays TLS handshakes and requests, but not TCP's slow start. */
  readonly roundTripMs?: number
}

const creditMs = 100

/**
 * Each client address has the rate to itself, so that a control takes no bandwidth from a node.
 * @param registry `address:port`
 */
export async function startSlowEndpoint(
  registry: string,
  { rateMbit, roundTripMs = 0 }: EndpointLink,
): Promise<SlowEndpoint> {
  const [address = '', port] = registry.split(':')
  const buckets = new Map<string | undefined, Bucket>()
  const server = createServer((client) => {
    const bucket = buckets.get(client.remoteAddress) ?? new Bucket(rateMbit * 125_000, creditMs)
    buckets.set(client.remoteAddress, bucket)
    async function* throttle(chunks: AsyncIterable<Buffer>) {
      for await (const chunk of chunks) {
        await bucket.take(chunk.length)
        yield chunk
      }
    }
    const inner = connect(Number(port), address)
    // A reset can arrive after the pipeline has ended.
    for (const socket of [client, inner]) socket.on('error', () => client.destroy())
    client.on('data', (chunk) => setTimeout(() => inner.write(chunk), roundTripMs))
    client.once('close', () => inner.destroy())
    pipeline(inner, throttle, client, () => {})
  })
  await once(server.listen(0, address).unref(), 'listening')
  const host = `${address}:${(server.address() as AddressInfo).port}`
  return {
    host,
    async writeHostsFile(certsDir) {
      await mkdir(join(certsDir, registry), { recursive: true })
      const text = `server = "https://${registry}"\n\n[host."https://${host}"]\n  capabilities = ["pull"]\n`
      await writeFile(join(certsDir, registry, 'hosts.toml'), text)
    },
    [Symbol.dispose]: () => void server.close(),
  }
}
