// The content store adapter for containerd. It tracks images and blobs through the gRPC API and a watch on the content
// directory, and reads blobs directly from that directory when possible.

import { LRUCache } from 'lru-cache'
import type {
  BlobReader,
  BlobSource,
  ContentStore,
  CpuTimes,
  StoreStatus,
} from '../../../base/core/content-store.ts'
import type { Digest } from '../../../base/core/digest.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import { keptNamespace } from '../../../base/core/kept-image.ts'
import type { OfferFilter } from '../../../base/core/reference.ts'
import { type ProcessId, processCpuTimes } from '../../../base/system/cpu-wait.ts'
import { FollowedStore, type FollowedStoreOptions } from '../followed-store.ts'
import { createContainerdReader } from './blob-reader.ts'
import { testWrite } from './blob-write.ts'
import { ContainerdClient } from './client.ts'
import { reportNamespaces, resolveContentPath } from './content-path.ts'
import { defaultTiming, type SessionContext, type StoreTiming } from './context.ts'
import { createKnownIngests } from './ingest-folder.ts'
import { manifestParents } from './manifest-parents.ts'
import { MaskedBlobs } from './masked-blobs.ts'
import { probeSocket, probeVersion } from './probe.ts'
import { Session } from './session.ts'

export interface ContainerdStoreOptions extends FollowedStoreOptions {
  /** Absolute path of containerd's socket. */
  readonly socket: string
  readonly namespaces: readonly string[]
  /** The content directory. Defaults to the one that containerd reports. */
  readonly contentPath?: string | undefined
  /** Default: nothing is excluded. */
  readonly filter?: OfferFilter
  /** Timing overrides for tests. */
  readonly timing?: Partial<StoreTiming>
}

/** A containerd that does not report its version within this time has stopped, and so have its downloads. */
const stalledAfterMs = 4000
const checkIntervalMs = 1000

const namespacePattern = /^[A-Za-z0-9]+(?:[._-][A-Za-z0-9]+)*$/

/**
 * Creates a store that reconnects with exponential backoff.
 * @throws StarlingError CONFIG_INVALID if a namespace is malformed
 */
export function createContainerdStore(options: ContainerdStoreOptions): ContentStore {
  for (const namespace of options.namespaces) {
    if (namespace.length > 76 || !namespacePattern.test(namespace)) {
      throw new StarlingError('CONFIG_INVALID', `${JSON.stringify(namespace)} is not a containerd namespace`)
    }
  }
  return new ContainerdStore(options)
}

class ContainerdStore extends FollowedStore implements ContentStore {
  readonly #options: ContainerdStoreOptions
  /** Manifests are immutable, so they outlast reconnects. Each is weighted by its number of children. */
  readonly #manifests: SessionContext['manifests'] = new LRUCache({
    maxSize: 500_000,
    sizeCalculation: (parsed) => (parsed === 'other' ? 1 : 4 + parsed.children.length),
  })
  readonly #masks = new MaskedBlobs()
  readonly #ingests = createKnownIngests()
  readonly #awaited = new Set<Digest>()
  readonly #timing: StoreTiming
  #session: Session | undefined
  #client: ContainerdClient | undefined
  #process: ProcessId | undefined
  #check = { isRunning: false, startedMs: Number.NEGATIVE_INFINITY }
  #contentPath: string | undefined
  #contentProblem: string | undefined

  constructor(options: ContainerdStoreOptions) {
    const timing = { ...defaultTiming, ...options.timing }
    super('containerd', options, { firstMs: timing.firstRetryMs, maxMs: timing.maxRetryMs })
    this.#options = options
    this.#timing = timing
    this.#contentPath = options.contentPath
  }

  get #pullNamespaces(): string[] {
    return this.#options.namespaces.filter((namespace) => namespace !== keptNamespace)
  }

  override status(): StoreStatus {
    const status = super.status()
    return this.#contentProblem === undefined ? status : { ...status, contentProblem: this.#contentProblem }
  }

  pollStalled(): boolean {
    const nowMs = this.#options.clock.monotonicMs()
    const ageMs = nowMs - this.#check.startedMs
    if (this.#check.isRunning) return ageMs >= stalledAfterMs
    if (this.#client === undefined || ageMs < checkIntervalMs) return false
    const check = { isRunning: true, startedMs: nowMs }
    this.#check = check
    const end = () => Object.assign(check, { isRunning: false })
    this.#client.version().then(end, end)
    return false
  }

  cpuTimes(): CpuTimes | undefined {
    return this.#process && processCpuTimes(this.#process)
  }

  async manifestParents(digest: Digest): Promise<readonly Digest[]> {
    if (this.#client === undefined)
      throw new StarlingError('STORE_UNAVAILABLE', 'containerd is not connected')
    return manifestParents(this.#client, this.#pullNamespaces, digest)
  }

  async testWrite(sizeBytes: number, timeoutMs: number): Promise<void> {
    const [namespace] = this.#options.namespaces
    if (this.#client === undefined || namespace === undefined)
      throw new StarlingError('STORE_UNAVAILABLE', 'containerd is not connected')
    await testWrite(this.#client, namespace, sizeBytes, timeoutMs)
  }

  async audit(isRoutine = false): Promise<void> {
    await this.#session?.audit(isRoutine)
  }

  reader(): BlobReader {
    return this.own(createContainerdReader(() => this.source(), this.#ingests))
  }

  source(): BlobSource & { kind: 'containerd' } {
    const { socket, namespaces } = this.#options
    const masks = namespaces.includes(keptNamespace) && { masks: this.#masks.table }
    return {
      kind: 'containerd',
      contentPath: this.#contentPath,
      socket,
      namespaces: [...namespaces],
      ...masks,
    }
  }

  protected async follow(signal: AbortSignal): Promise<void> {
    const { socket, namespaces, metrics, log } = this.#options
    await probeSocket(socket)
    const client = new ContainerdClient(socket, this.#timing.callTimeoutMs)
    const close = (): void => client.close()
    signal.addEventListener('abort', close, { once: true })
    try {
      const version = await probeVersion(client, socket)
      this.#process = await client.process().catch(() => undefined)
      await reportNamespaces(client, this.#pullNamespaces, log)
      const place = await resolveContentPath(client, this.#options.contentPath, namespaces, log)
      const { path: contentPath } = place
      this.#contentPath = contentPath
      this.#contentProblem = place.problem
      const context: SessionContext = {
        client,
        version,
        namespaces,
        unused: new Set([keptNamespace]),
        blobCounts: new Map(),
        newFiles: new Map(),
        contentPath,
        view: this.view,
        onRewritten: this.onRewritten,
        manifests: this.#manifests,
        masks: this.#masks,
        awaited: this.#awaited,
        filter: this.#options.filter,
        timing: this.#timing,
        log,
        metrics,
      }
      const session = new Session(context, (change) => this.emit(change))
      this.#session = session
      this.#client = client
      await session.run(signal, () => this.setStatus('connected', version, undefined))
    } finally {
      this.#session = this.#client = this.#process = undefined
      signal.removeEventListener('abort', close)
      client.close()
    }
  }

  protected async onUnavailable(): Promise<void> {
    this.#options.metrics.count('starling_store_disconnects_total')
  }

  protected logStatus({ state, version, problem }: StoreStatus): void {
    const { log, socket } = this.#options
    const fields = { socket, version, problem, contentPath: this.#contentPath }
    if (state === 'connected') log.info(fields, 'containerd is connected')
    else log.warn(fields, 'containerd is unavailable; retrying')
  }
}
