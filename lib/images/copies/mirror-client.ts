import { addAbortListener } from 'node:events'
import type { IncomingHttpHeaders, IncomingMessage } from 'node:http'
import { Agent } from 'node:https'
import type { Readable } from 'node:stream'
import type { MirrorAccess } from '../../adapters/hosts-toml/registry-hosts.ts'
import { readAtMost } from '../../base/core/bounded.ts'
import { describeError, ignoreErrors, StarlingError } from '../../base/core/errors.ts'
import { fromStarlingHeader } from '../../base/core/mirror-header.ts'
import { formatPlatform, type Platform } from '../../base/core/platform.ts'
import { httpRequest } from '../../base/system/http-request.ts'
import { readTrustText } from '../../cluster/trust/text.ts'

export interface MirrorRequest {
  /** Path and query. */
  readonly path: string
  readonly method: 'GET' | 'HEAD'
  /** An ID for looking up the request in the operations API. */
  readonly id?: string | undefined
  /** The start offset of a Range request. */
  readonly fromByte?: number
  /**
   * Makes the request a lazy read that ends at this offset, inclusive. The mirror then waits for slow holders instead of
   * falling back to the registry.
   */
  readonly lazyToByte?: number
  /** The size of the requested blob, if it is known. */
  readonly sizeBytes?: number | undefined
  /** The platform to resolve a tag for. Defaults to the host platform. */
  readonly platform?: Platform | undefined
}

export type MirrorAnswer =
  | { readonly ok: true; readonly headers: IncomingHttpHeaders; readonly body: Readable }
  /** `reason` is the mirror's one-line error message. */
  | { readonly ok: false; readonly status: number; readonly reason: string }

/** Matches containerd's timeout for response headers. */
const headTimeoutMs = 30_000
/** Idle timeout for a body. It is long because the mirror fails over from stalled peers by itself. */
const bodyTimeoutMs = 60_000
const maxErrorBytes = 65_536

/** A client that connects to the local mirror like containerd: HTTP/1.1, mutual TLS and few connections. */
export class MirrorClient {
  readonly url: string
  readonly #agent: Agent

  private constructor(url: string, tls: { ca: string; cert: string; key: string }) {
    this.url = url
    this.#agent = new Agent({ ...tls, keepAlive: true, maxSockets: 2 })
  }

  /** @throws StarlingError TRUST_FILE_INVALID, TRUST_FILE_UNSAFE */
  static async open({ url, ca, clientCert, clientKey }: MirrorAccess): Promise<MirrorClient> {
    const read = async (file: string, what: string, secret: boolean) =>
      (await readTrustText(file, { what, secret })).text
    return new MirrorClient(url, {
      ca: await read(ca, 'the server CA', false),
      cert: await read(clientCert, 'the client certificate', false),
      key: await read(clientKey, 'the client key', true),
    })
  }

  /** Resolves when the response headers arrive. @throws StarlingError PEER_UNREACHABLE */
  async ask({ path, method, id, fromByte = 0, lazyToByte, platform }: MirrorRequest): Promise<MirrorAnswer> {
    const isRange = fromByte > 0 || lazyToByte !== undefined
    const headers = {
      [fromStarlingHeader]: '1',
      ...(platform === undefined ? {} : { 'starling-platform': formatPlatform(platform) }),
      ...(id === undefined ? {} : { 'starling-request': id }),
      ...(isRange ? { range: `bytes=${fromByte}-${lazyToByte ?? ''}` } : {}),
      ...(lazyToByte === undefined ? {} : { 'user-agent': 'starling-layer-copy' }),
    }
    const options = { method, headers, agent: this.#agent, headTimeoutMs }
    const message = await httpRequest(new URL(path, this.url), options).catch((error: unknown) => {
      throw new StarlingError(
        'PEER_UNREACHABLE',
        `cannot reach the local mirror at ${this.url}: ${describeError(error)}`,
        { hint: 'check that the node is running and that registries.yaml lists a registry', cause: error },
      )
    })
    message.setTimeout(bodyTimeoutMs, () => message.destroy(new Error('no data received for 60 s')))
    const status = message.statusCode ?? 0
    if (status === (isRange ? 206 : 200)) return { ok: true, headers: message.headers, body: message }
    return { ok: false, status, reason: await reasonOf(message) }
  }

  [Symbol.dispose](): void {
    this.#agent.destroy()
  }
}

/** Opens a client with the first request, and closes it on disposal or with `signal`. */
export function localMirror(address: () => MirrorAccess, signal?: AbortSignal) {
  let client: Promise<MirrorClient> | undefined
  const close = () => void client?.then((opened) => opened[Symbol.dispose]()).catch(() => {})
  const listener = signal && addAbortListener(signal, close)
  return {
    async ask(request: MirrorRequest): Promise<MirrorAnswer> {
      client ??= MirrorClient.open(address())
      const opened = await client
      signal?.throwIfAborted()
      return opened.ask(request)
    },
    [Symbol.dispose]() {
      listener?.[Symbol.dispose]()
      close()
    },
  }
}

/**
 * Extracts the error message from the `starling-reason` header or the body (OCI distribution specification,
 * "Error Codes").
 */
async function reasonOf(message: IncomingMessage): Promise<string> {
  const header = message.headers['starling-reason']
  const body = await readAtMost(message, maxErrorBytes).catch(() => undefined)
  if (typeof header === 'string' && header !== '') return header
  // The body need not be an OCI error document.
  const serverMessage: unknown = ignoreErrors(() => JSON.parse(body?.toString() ?? '').errors[0].message)
  if (typeof serverMessage === 'string') return serverMessage.replace(/^starling: /, '')
  return `the mirror responded with status ${message.statusCode}`
}
