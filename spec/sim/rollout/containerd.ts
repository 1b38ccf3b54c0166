import type { Digest } from '../../../lib/base/core/digest.ts'
import { shuffled } from '../../../lib/base/core/shuffled.ts'
import { Download, type Machine } from './machine.ts'
import type { Layer } from './network.ts'
import { MirrorRequest } from './worker.ts'

const headerTimeoutMs = 30_000
/** The pull fails at this many consecutive breaks without data. The body before a resume counts as one. */
const fatalBreaks = 4

/** A model of containerd 2.3, which queues every request for one of its download slots. */
export class Containerd {
  readonly downloads = new Map<Digest, Download>()
  readonly queue: Download[] = []
  readonly running = new Set<Download>()
  /** Why the last pull failed. */
  error: string | undefined
  /** When the last download ended. */
  endedMs = 0
  readonly #node: Machine
  /** The layers that wait for the configuration blob. */
  #next: readonly Layer[] = []

  constructor(node: Machine) {
    this.#node = node
  }

  get isPulling(): boolean {
    return this.queue.length + this.running.size > 0
  }

  pull(layers: readonly Layer[], config?: Layer): void {
    this.error = undefined
    const isFirst = config !== undefined && this.downloads.get(config.digest)?.state !== 'done'
    this.#next = isFirst ? layers : []
    this.#enqueue(isFirst ? [config] : layers)
  }

  #enqueue(layers: readonly Layer[]): void {
    // Each layer has its own goroutine, so the requests reach the queue in another order on each node.
    const { rng, network } = this.#node.cluster
    for (const layer of shuffled(layers, rng)) {
      if (this.downloads.get(layer.digest)?.state === 'done') continue
      const download = new Download(layer, this.#node)
      if (!network.hasMirror) download.host = 'registry'
      this.downloads.set(layer.digest, download)
      this.queue.push(download)
    }
    this.#fillSlots()
  }

  /** Ends the pull and discards its unfinished downloads. */
  abort(error: string): void {
    this.error = error
    this.#next = []
    for (const download of [...this.queue.splice(0), ...this.running]) {
      download.state = 'gone'
      this.#release(download)
    }
  }

  /** Receives the body up to this offset. */
  write(download: Download, offset: number): void {
    if (offset > download.offset) download.breaks = 0
    download.offset = Math.max(offset, download.offset)
    if (offset < download.sizeBytes) return
    const { cluster, disk } = this.#node
    if (cluster.network.hasPageCache) {
      download.request?.close()
      cluster.time.after(disk.backlogMs(cluster.time.nowMs), () => this.#commit(download))
    } else this.#commit(download)
  }

  #commit(download: Download): void {
    download.state = 'done'
    this.#release(download)
    this.#node.stored(download)
    if (this.#next.length > 0) this.pull(this.#next)
  }

  /** The mirror has responded with 404, or has ended the body early. */
  declined(download: Download, response: 'not-found' | 'truncated'): void {
    if (response === 'truncated' && ++download.breaks >= fatalBreaks) this.abort('too many empty responses')
    else this.#release(download, response === 'truncated' ? 'mirror' : 'registry')
  }

  #release(download: Download, next?: Download['host']): void {
    const { cluster } = this.#node
    this.running.delete(download)
    this.endedMs = cluster.time.nowMs
    download.request?.close()
    if (download.flow !== undefined) cluster.flows.delete(download.flow)
    Object.assign(download, { request: undefined, flow: undefined })
    if (next !== undefined) this.queue.push(Object.assign(download, { host: next }))
    this.#fillSlots()
  }

  #fillSlots(): void {
    while (this.#node.isContainerdRunning && this.running.size < this.#node.cluster.network.slots) {
      const download = this.queue.shift()
      if (download === undefined) return
      this.running.add(download)
      if (download.host === 'mirror') this.#requestMirror(download)
      else this.#requestRegistry(download)
    }
  }

  #requestMirror(download: Download): void {
    const { time, rng } = this.#node.cluster
    const request = new MirrorRequest(download)
    download.request = request
    time.after(0.5 + 2 * rng.next(), () => void request.respond(), this.#node)
    time.after(headerTimeoutMs, () => {
      if (download.request === request && !request.hasHeaders) this.declined(download, 'not-found')
    })
  }

  #requestRegistry(download: Download): void {
    const node = this.#node
    const { cluster } = node
    const connection = node.connect(undefined)
    cluster.time.after(connection.roundTripMs, () => {
      if (download.state !== 'open') return
      if (cluster.network.registry === 'unreachable') return this.abort('the registry is unreachable')
      download.flow = {
        connection,
        demand: () =>
          node.isContainerdRunning && !cluster.isRegistryStalled && node.fault !== 'hung'
            ? download.sizeBytes - download.offset
            : 0,
        deliver: (bytes) => {
          node.received.registry += bytes
          if (download.offset + bytes === download.sizeBytes) node.keep(undefined, connection)
          this.write(download, download.offset + bytes)
        },
      }
      cluster.flows.add(download.flow)
    })
  }
}
