import type { Socket } from 'node:net'
import { setTimeout as delay } from 'node:timers/promises'
import { plainHost } from '../../../base/core/host-rates.ts'
import { type BlobName, progressIntervalMs } from '../../../base/core/lookup.ts'
import { every } from '../../../base/system/ticker.ts'
import { upTo } from '../../../base/system/within.ts'
import { type Exchange, unavailable } from '../handlers/exchange.ts'
import type { Needs } from '../handlers/services.ts'
import { assumedRegistryRate, ConnectionDelay } from '../transfer/plan/boot-delay.ts'
import { cellOf } from '../transfer/shared-flow.ts'

/**
 * After this node has sent a new node to the registry for being too slow, it declines that client's blobs for this long. Otherwise each
 * of the client's pulls would lose seconds before this node found again that it is too slow.
 */
const awayMs = 30_000
/**
 * Once data is in a socket's buffer, the client must receive it before it can continue at the registry, which takes long on a slow
 * link. So at most this many responses run concurrently until they have sent `provenBytes`, which shows that the link is fast.
 */
const maxUnproven = 4
const provenBytes = 4 * 2 ** 20
/** A response writes at most this much at a time, which also limits the data that is buffered when the client is sent to the registry. */
const stepSizeBytes = 32 * 2 ** 10
/**
 * Before a new request is sent to the registry, this node checks that the registry can serve the blob. If that check takes longer than
 * this, the node begins to serve the request in the meantime.
 */
const checkWaitMs = 2000
/** While a request waits because the registry cannot serve it, that check is repeated at this interval. */
const recheckMs = 4000
/** A waiting request looks for a slot at this interval. In a crowd, the interval grows, so that it costs no more than this many requests. */
const retryMs = 20
const maxPolling = 16

interface Connection {
  readonly delay: ConnectionDelay
  /** This node has sent a request of this connection to the registry, so it does the same with the connection's further requests. */
  isSentAway: boolean
}

interface Upload {
  readonly exchange: Exchange
  readonly blob: BlobName
  readonly connection: Connection
  readonly address: string
  readonly startedMs: number
  checkedMs: number
  isRunning: boolean
  /** The request is sent to the registry even if it is not late, for example because no upload slot is free. */
  isExcess: boolean
  /** The result of `RegistryControl.rateForNewNode`, which is requested only if it matters. */
  registryRate?: number
  checking?: Promise<void> | undefined
}

/**
 * Decides when a new node gets a blob, and sends it to the registry if this node is busy or slow. If the registry cannot serve the blob,
 * the client waits instead. New nodes use only half of the upload slots, so that the rest remain for peers.
 */
export class BootGate {
  readonly #services: Needs<'control' | 'uploads' | 'limits' | 'now'>
  readonly #awayUntilMs: Float64Array
  readonly #connections = new WeakMap<Socket, Connection>()
  readonly #uploads = new Set<Upload>()
  readonly #running = new Set<Upload>()
  #stopTicks: (() => void) | undefined

  /** @param awayUntilMs shared by all workers, and indexed by `cellOf` a client's address */
  constructor(services: Needs<'control' | 'uploads' | 'limits' | 'now'>, awayUntilMs: Float64Array) {
    this.#services = services
    this.#awayUntilMs = awayUntilMs
  }

  /** Resolves when the blob may be sent. Returns false if the client has received a 503 instead. */
  async admit(exchange: Exchange, blob: BlobName): Promise<boolean> {
    const { out } = exchange
    const upload = this.#track(exchange, blob)
    if (upload !== undefined && this.#mustLeave(upload, assumedRegistryRate)) {
      await upTo(checkWaitMs, this.#check(upload))
      this.#judge(upload)
    }
    while (upload !== undefined && !out.signal.aborted) {
      if (this.#start(upload)) return true
      await delay(retryMs * Math.max(1, (this.#uploads.size - this.#running.size) / maxPolling))
    }
    exchange.fail(unavailable({ code: 'busy', text: 'this node has no upload slot for a new node' }))
    return false
  }

  /** Undefined if the client has disconnected. */
  #track(exchange: Exchange, blob: BlobName): Upload | undefined {
    const { socket, signal } = exchange.out
    if (socket === null || signal.aborted) return undefined
    const { now } = this.#services
    const connection = this.#connections.getOrInsertComputed(socket, () => ({
      delay: new ConnectionDelay(),
      isSentAway: false,
    }))
    connection.delay.requested(now())
    const address = plainHost(socket.remoteAddress ?? '')
    // A request with an offset usually means that a serving node has ended a slow response. The client's next request can reach any
    // node, so every node sends such a request to the registry.
    const isExcess = connection.isSentAway || exchange.offset > 0
    const upload: Upload = {
      exchange,
      blob,
      connection,
      address,
      startedMs: now(),
      checkedMs: now(),
      isRunning: false,
      isExcess,
    }
    this.#uploads.add(upload)
    this.#stopTicks ??= every(progressIntervalMs, () => this.#tick())
    exchange.out.onClose(() => this.#end(upload))
    return upload
  }

  #start(upload: Upload): boolean {
    const { uploads, now } = this.#services
    const isUnproven = ({ exchange }: Upload) => exchange.out.sentBytes < provenBytes
    if (upload.registryRate !== 0 && [...this.#running].filter(isUnproven).length >= maxUnproven) return false
    const { address, exchange, connection } = upload
    const slot = uploads.halved().take(address)
    if (slot === undefined) {
      upload.isExcess = true
      this.#judge(upload)
      return false
    }
    exchange.out.slot = slot
    exchange.out.pace = (bytes) => uploads.delayMs(address, bytes, now())
    exchange.out.maxWriteBytes = stepSizeBytes
    upload.isRunning = true
    this.#running.add(upload)
    connection.delay.started(now())
    return true
  }

  #tick(): void {
    for (const upload of this.#uploads) this.#measure(upload)
    for (const upload of this.#uploads) this.#judge(upload)
    for (const upload of this.#uploads) if (!upload.exchange.out.headSent) this.#limitWait(upload)
  }

  /** A response without headers would fail the pull if the registry cannot serve it, so it then waits as long as a client may stall. */
  #limitWait(upload: Upload): void {
    const { now, limits } = this.#services
    const isLastSource = upload.registryRate === 0
    if (now() - upload.startedMs >= (isLastSource ? limits.clientTimeoutMs : limits.headersAfterMs)) {
      this.#end(upload)
      upload.exchange.out.release()
    } else if (isLastSource && now() - upload.checkedMs >= recheckMs) {
      upload.checking = undefined
      upload.checkedMs = now()
      void this.#check(upload)
    }
  }

  #measure({ exchange, connection, address }: Upload): void {
    const running = [...this.#running]
    const load = { total: running.length, ofClient: running.filter((one) => one.address === address).length }
    connection.delay.progressed(exchange.out.sentBytes, load, this.#services.now())
  }

  #judge(upload: Upload): void {
    if (!this.#uploads.has(upload) || !this.#mustLeave(upload, upload.registryRate ?? assumedRegistryRate))
      return
    if (upload.registryRate === undefined) void this.#check(upload).then(() => this.#judge(upload))
    else this.#sendAway(upload)
  }

  #mustLeave(upload: Upload, registryRate: number): boolean {
    const { connection, exchange, isExcess, isRunning } = upload
    if (registryRate === 0) return false
    if (isExcess || (!isRunning && this.#isAway(upload))) return true
    const { headSent, expectedBytes, sentBytes } = exchange.out
    // Until the headers are sent, the blob's size is unknown. No data has been sent either, so the measured rate is 0, and one
    // remaining byte gives the same result as the real size.
    const remainingBytes = headSent ? expectedBytes - sentBytes : 1
    return connection.delay.isTooLate(registryRate, remainingBytes, this.#running.size)
  }

  #sendAway(upload: Upload): void {
    const { connection, exchange, address, isExcess, isRunning } = upload
    if (!isExcess && !this.#isAway(upload)) this.#awayUntilMs[cellOf(address)] = this.#services.now() + awayMs
    // If the link is too slow for a running response, it would also be too slow for the requests that wait for their turn. So they are
    // sent to the registry too.
    if (isRunning && !isExcess && exchange.out.headSent)
      for (const other of this.#uploads) other.isExcess ||= !other.isRunning
    connection.isSentAway = true
    this.#end(upload)
    exchange.out.release()
  }

  #isAway({ address }: Upload): boolean {
    return this.#services.now() < (this.#awayUntilMs[cellOf(address)] ?? 0)
  }

  /**
   * Requests the registry's expected rate from the main thread, unless that has been done. If the main thread does not respond, the last
   * result stays. Without one, the registry is assumed to work, because it is then the safer source.
   */
  #check(upload: Upload): Promise<void> {
    upload.checking ??= this.#services.control
      .rateForNewNode(upload.blob)
      .catch(() => upload.registryRate ?? assumedRegistryRate)
      .then((rate) => {
        upload.registryRate = Math.min(rate, assumedRegistryRate)
      })
    return upload.checking
  }

  #end(upload: Upload): void {
    if (!this.#uploads.has(upload)) return
    this.#measure(upload)
    this.#uploads.delete(upload)
    this.#running.delete(upload)
    if (this.#uploads.size > 0) return
    this.#stopTicks?.()
    this.#stopTicks = undefined
  }
}
