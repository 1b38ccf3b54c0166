import { backoffMs } from '../../../base/core/backoff.ts'
import { describeError } from '../../../base/core/errors.ts'
import { imageLabels } from '../../../base/core/image-labels.ts'
import type { ImageUse, UseReport } from '../../../base/core/kept-image.ts'
import type { Clock, Logger } from '../../../base/core/ports.ts'
import { ContainerdClient, isUnimplemented } from './client.ts'
import type { EnvelopeMessage } from './protocol.ts'
import { criNamespace } from './timed-pins.ts'

/** CRI lists its own containers with their state and volumes, but not its sandboxes. */
const outsideCri = 'labels."io.cri-containerd.kind"!=container'
const criExited = 2
const maxStarted = 4096
/** CRI lists a container shortly after containerd's event. */
const eventDelayMs = 500
const retryMs = 5000
/** A report may query the API server, which must not get more requests from every node when it is overloaded. */
const afterFailedReport = { firstMs: retryMs, maxMs: 60_000 }

export interface ImageUseOptions {
  readonly socket: string
  readonly namespaces: readonly string[]
  /** The interval of reports while no container is created or deleted. */
  readonly intervalMs: () => number
  /** If it resolves to false, the report is soon repeated. */
  readonly onReport: (report: UseReport) => unknown
  /** The last report may be outdated. */
  readonly onFailure?: () => void
  readonly clock: Clock
  readonly log: Logger
}

/** Reports the images of containers and of their image volumes. Events cover the containers that are gone before a listing. */
export class ImageUseWatch {
  readonly #options: ImageUseOptions
  readonly #started: ImageUse[] = []
  /** The images of each CRI container's volumes. */
  #volumes = new Map<string, readonly string[]>()
  /** The build that each other container's image name had at first sight, because a tag can move. */
  #builds = new Map<string, string>()
  #client: ContainerdClient | undefined
  #timer: NodeJS.Timeout | undefined
  #dueMs = Infinity
  #isListing = false
  #failedReports = 0
  #isClosed = false

  constructor(options: ImageUseOptions) {
    this.#options = options
    this.listIn(0)
  }

  /** Schedules a report, unless one is due earlier. */
  listIn(delayMs: number): void {
    const dueMs = this.#options.clock.monotonicMs() + delayMs
    if (this.#isClosed || dueMs >= this.#dueMs) return
    clearTimeout(this.#timer)
    this.#dueMs = dueMs
    this.#timer = setTimeout(() => void this.#report(), delayMs).unref()
  }

  async #report(): Promise<void> {
    const { onReport, intervalMs, log } = this.#options
    this.#dueMs = Infinity
    if (this.#isListing) return this.listIn(eventDelayMs)
    this.#isListing = true
    const client = this.#client ?? this.#connect()
    try {
      const report = { ...(await this.#list(client)), started: this.#started.splice(0) }
      if (this.#isClosed) return
      this.#failedReports =
        (await onReport(report)) === false || report.isPartial ? this.#failedReports + 1 : 0
      this.listIn(
        this.#failedReports > 0 ? backoffMs(this.#failedReports - 1, afterFailedReport) : intervalMs(),
      )
    } catch (error) {
      log.debug({ error: describeError(error) }, 'cannot list the containers')
      this.#disconnect(client)
    }
    this.#isListing = false
  }

  #connect(): ContainerdClient {
    const { socket, namespaces, clock } = this.#options
    const client = new ContainerdClient(socket)
    this.#client = client
    const events = client.subscribe(namespaces, ['/containers/create', '/containers/delete'])
    events.on('data', (envelope: EnvelopeMessage) => {
      this.listIn(eventDelayMs)
      try {
        const [image, atMs] = [client.decodeEvent(envelope)?.name, clock.wallMs()]
        if (image && this.#started.length < maxStarted)
          this.#started.push({ namespace: envelope.namespace, image, sinceMs: atMs, lastUsedMs: atMs })
      } catch {
        // The listing still finds the container.
      }
    })
    events.on('error', () => this.#disconnect(client)).on('end', () => this.#disconnect(client))
    return client
  }

  #disconnect(client: ContainerdClient): void {
    if (this.#client === client && !this.#isClosed) {
      this.#client = undefined
      this.#options.onFailure?.()
    }
    client.close()
    this.listIn(retryMs)
  }

  async #list(client: ContainerdClient): Promise<Omit<UseReport, 'started'>> {
    const { namespaces, clock } = this.#options
    let isPartial = false
    // CRI may be disabled or still starting. Containerd then lists its containers too.
    const pods = namespaces.includes(criNamespace)
      ? await this.#listCri(client).catch((error) => {
          isPartial = !isUnimplemented(error.cause)
          return undefined
        })
      : undefined
    const current = [...(pods ?? [])]
    const builds = new Map<string, string>()
    for (const namespace of namespaces) {
      for (const { id, image, createdAt } of await client.containers(namespace, pods ? [outsideCri] : [])) {
        if (image === '') continue
        const key = `${namespace}/${id}/${createdAt?.seconds}`
        const build = this.#builds.get(key) ?? (await client.image(namespace, image))?.target?.digest ?? ''
        builds.set(key, build)
        const sinceMs = (createdAt?.seconds ?? 0) * 1000 + (createdAt?.nanos ?? 0) / 1e6
        if (build !== '') current.push({ namespace, image: build, sinceMs, lastUsedMs: clock.wallMs() })
      }
    }
    this.#builds = builds
    if (!pods?.length) return { current, collected: undefined, isPartial }
    const pins = await client.images(criNamespace, `labels."${imageLabels.pinned}"==pinned`)
    const pinned = pins.flatMap(({ target }) => target?.digest ?? [])
    return { current, collected: { namespace: criNamespace, pinned } }
  }

  /** An init container counts as used while its pod runs, because a replacement of the pod needs it. */
  async #listCri(client: ContainerdClient): Promise<ImageUse[]> {
    const containers = await client.criContainers({})
    const running = new Set(containers.flatMap((one) => (one.state === criExited ? [] : one.podSandboxId)))
    const volumes = new Map<string, readonly string[]>()
    for (const { id } of containers)
      volumes.set(id, this.#volumes.get(id) ?? (await client.criVolumeImages(id)))
    this.#volumes = volumes
    return containers.flatMap(({ id, podSandboxId, imageRef, createdAt, labels }) => {
      const sinceMs = createdAt / 1e6
      const isEnded = !running.has(podSandboxId)
      const lastUsedMs = isEnded ? sinceMs : this.#options.clock.wallMs()
      const [namespace, name, uid] = ['namespace', 'name', 'uid'].map(
        (key) => labels[`io.kubernetes.pod.${key}`],
      )
      const pod = namespace && name && uid ? { pod: { namespace, name, uid } } : {}
      const images = [imageRef, ...(volumes.get(id) ?? [])]
      return images.map((image) => ({ namespace: criNamespace, image, sinceMs, lastUsedMs, isEnded, ...pod }))
    })
  }

  close(): void {
    this.#isClosed = true
    clearTimeout(this.#timer)
    this.#client?.close()
  }
}
