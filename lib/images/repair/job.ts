import { setTimeout as delay } from 'node:timers/promises'
import type { RepairStore } from '../../adapters/stores/containerd/layer-repair.ts'
import type { RegistryClient } from '../../adapters/upstream/registry-client.ts'
import type { UpstreamReach } from '../../adapters/upstream/upstream-reach.ts'
import { type CatalogService, isInCluster } from '../../base/core/cluster.ts'
import type { Digest } from '../../base/core/digest.ts'
import { describeError, StarlingError } from '../../base/core/errors.ts'
import { sourceLabel } from '../../base/core/image-labels.ts'
import {
  bytesOf,
  type LayerSurvey,
  type MissingLayer,
  type RepairFailure,
  type RepairProgress,
  type RepairTarget,
} from '../../base/core/repair.ts'
import { byDigest } from '../../mirror/access/verdict.ts'
import { openBackgroundReader } from '../copies/background.ts'
import { isDiskFull, watchingDisks } from '../copies/disk-guard.ts'
import { contentDisk } from '../copies/disk-watch.ts'
import { claimMark } from '../keep/plan/cluster.ts'
import type { Carrier, Carriers } from './carriers.ts'
import { findBuild, lackedBlobs, type StoredBuild, type SurveySources, surveyBuild } from './survey.ts'

const pollMs = 200
/** The time within which the catalog learns of a stored blob. */
const announcedMs = 15_000
/** A reload of the settings can restart the node's peer network. A job waits this long for the new network to list the node's images. */
const restartMs = 60_000

const registryDown = (registry: string): RepairFailure => ({
  code: 'REGISTRY_DOWN',
  detail: `${registry} is unavailable`,
})

export interface RepairJobOptions {
  /** A reload can replace the network at any time. Undefined until the new one has listed its images. */
  readonly current: () => Omit<SurveySources, 'store'> | undefined
  readonly store: SurveySources['store'] & Pick<RepairStore, 'write'>
  /** See `LayerReferences.retain`. */
  readonly retain: (manifest: Digest) => Promise<void>
  readonly carriers: Pick<Carriers, 'open'>
  readonly registryClient: Pick<RegistryClient, 'checkOutage'>
  readonly upstream: Pick<UpstreamReach, 'checkTag'>
  /** Keeps kept copies and other repairs from downloading the same layers. */
  readonly claim: (registry: string, layers: readonly Digest[]) => void
}

/** Completes one image on this node: from peers where the mirror serves a layer, and otherwise through a carrier. */
export class RepairJob {
  readonly #options: RepairJobOptions
  readonly #ended = new AbortController()
  readonly #running: Promise<void>
  readonly #restored: MissingLayer[] = []
  #phase: RepairProgress['phase'] = 'preparing'
  #failure: RepairFailure | undefined
  #copiedBytes = 0
  #pull: { readonly build: StoredBuild; readonly carrier: Carrier; awaited: MissingLayer[] } | undefined

  /** @param arrived the layers that other nodes have just received */
  constructor(target: RepairTarget, arrived: readonly Digest[], options: RepairJobOptions) {
    this.#options = options
    this.#running = this.#run(target, arrived)
      .catch(
        (error): RepairFailure =>
          isDiskFull(error)
            ? { code: 'NO_SPACE', detail: `${describeError(error)}; free disk space` }
            : { code: 'NODE_FAILED', detail: describeError(error) },
      )
      .then((failure) => {
        this.#failure = failure
        this.#phase = failure === undefined ? 'done' : 'failed'
      })
  }

  async #run(target: RepairTarget, arrived: readonly Digest[]): Promise<RepairFailure | undefined> {
    const build = await findBuild(target, this.#options)
    if (build === undefined) return { code: 'NODE_FAILED', detail: 'the node no longer has the image' }
    await this.#awaitOthers(build, arrived)
    const survey = await this.#survey(build)
    if (survey.state === 'complete') return undefined
    if (survey.state !== 'incomplete')
      return { code: 'NOT_SHARED', detail: 'the node does not share the image' }
    if (survey.obstacle !== undefined) return survey.obstacle
    const { config, network } = await this.#sources()
    const source = network.store.source()
    return watchingDisks(
      () => contentDisk(source),
      config.diskLimits.admit,
      (full) => {
        full.addEventListener('abort', () => this.#ended.abort())
        return this.#restore(build, survey.layers)
      },
    )
  }

  async #restore(build: StoredBuild, layers: readonly MissingLayer[]): Promise<RepairFailure | undefined> {
    const { carriers, claim, retain } = this.#options
    const { registry } = build.reference
    await retain(build.manifest)
    const awaited: MissingLayer[] = []
    for (const layer of layers) {
      if (layer.source === 'peers' && (await this.#copy(build, layer))) this.#restored.push(layer)
      else awaited.push({ ...layer, source: 'registry' })
    }
    if (awaited.length > 0 && (await this.#isSilent(build))) return registryDown(registry)
    this.#ended.signal.throwIfAborted()
    if (awaited.length > 0) {
      claim(
        registry,
        awaited.map(({ digest }) => digest),
      )
      this.#pull = { build, awaited, carrier: carriers.open(registry, awaited) }
      this.#phase = 'carrier'
      // Containerd 1.6 fails such a pull after the downloads, so only the stored blobs count.
      await this.#until(() => this.#hasAllLayers())
    }
    const isOffered = async () => {
      const { catalog } = (await this.#sources()).network
      return this.#restored.every(({ digest }) => catalog.hasLocal(registry, digest))
    }
    await this.#until(isOffered, announcedMs)
    return undefined
  }

  /** Waits while the network restarts. Do not keep the result across a wait. */
  async #sources(): Promise<SurveySources> {
    const { current, store } = this.#options
    await this.#until(() => current() !== undefined, restartMs)
    const sources = current()
    if (sources === undefined) throw new Error('the node has stopped sharing images')
    return { ...sources, store }
  }

  /**
   * If the peer network restarts during a survey, the stopped network finds no holder for any layer. That result would be wrong, so the
   * survey is repeated with the new network.
   */
  async #survey(build: StoredBuild): Promise<LayerSurvey> {
    for (;;) {
      const sources = await this.#sources()
      const surveying = surveyBuild(build, sources, this.#ended.signal)
      await surveying.catch(() => {})
      if (this.#options.current()?.network === sources.network) return surveying
    }
  }

  /** A carrier's pull would wait for containerd's timeouts, and the kubelet's other pulls behind it. */
  async #isSilent({ reference: { registry, repository, digest } }: StoredBuild): Promise<boolean> {
    const how = { pull: { hasSecondEntry: true }, stopsAtLogin: true }
    return 'isSilent' in (await this.#options.upstream.checkTag({ registry, repository, tag: digest }, how))
  }

  /** Waits for the layers that other downloads have brought, or are bringing. */
  async #awaitOthers({ reference: { registry }, blobs }: StoredBuild, arrived: readonly Digest[]) {
    const lacked = (await lackedBlobs(blobs, this.#options)).map(({ digest }) => digest)
    const isHeldOr = (isFree: (digest: Digest, catalog: CatalogService) => boolean) => async () => {
      const { catalog } = (await this.#sources()).network
      return lacked.every((digest) => isInCluster(catalog, registry, digest) || isFree(digest, catalog))
    }
    const isUnclaimed = (digest: Digest, catalog: CatalogService) => {
      const { repository, text } = claimMark(registry, digest)
      return catalog.markValues(registry, repository)(text).length === 0
    }
    await this.#until(
      isHeldOr((digest) => !arrived.includes(digest)),
      announcedMs,
    )
    await this.#until(isHeldOr(isUnclaimed))
  }

  /** Returns false if no peer has delivered the layer. */
  async #copy({ reference }: StoredBuild, { digest, sizeBytes }: MissingLayer): Promise<boolean> {
    const { config } = await this.#sources()
    using peers = await openBackgroundReader(
      config,
      reference,
      { before: async () => {} },
      this.#ended.signal,
    )
    const chunks = this.#counted(peers.read('blobs', digest, sizeBytes))
    try {
      await this.#options.store.write(digest, chunks, Object.fromEntries([sourceLabel(reference)]))
      return true
    } catch (error) {
      if (error instanceof StarlingError && error.code === 'NOT_FOUND') return false
      throw error
    } finally {
      this.#copiedBytes = 0
    }
  }

  async *#counted(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    for await (const chunk of chunks) {
      this.#copiedBytes += chunk.length
      yield chunk
    }
  }

  async #hasAllLayers(): Promise<boolean> {
    const pull = this.#pull
    if (pull === undefined) return false
    const lacked = await lackedBlobs(pull.awaited, this.#options)
    this.#restored.push(...pull.awaited.filter((layer) => !lacked.includes(layer)))
    pull.awaited = lacked
    return lacked.length === 0
  }

  /** Returns silently after the timeout. */
  async #until(isMet: () => boolean | Promise<boolean>, timeoutMs = Infinity): Promise<void> {
    const untilMs = performance.now() + timeoutMs
    while (!(await isMet()) && performance.now() < untilMs)
      await delay(pollMs, undefined, { signal: this.#ended.signal })
  }

  /** Waits until a phase has ended, or for the timeout. */
  async wait(phase: RepairProgress['phase'], timeoutMs: number): Promise<RepairProgress> {
    await this.#until(() => this.#phase !== phase, timeoutMs).catch(() => {})
    const reader = this.#options.current()?.network.store.reader()
    const downloads = (await reader?.listGrowing?.().finally(() => reader.close())) ?? []
    const own = downloads.filter(({ digest }) => this.#pull?.awaited.some((one) => one.digest === digest))
    return this.#progress(own.reduce((sum, { reachedBytes }) => sum + reachedBytes, this.#copiedBytes))
  }

  #progress(runningBytes: number): RepairProgress {
    return {
      phase: this.#phase,
      carrier: this.#pull?.carrier.digest,
      restored: [...this.#restored],
      receivedBytes: bytesOf(this.#restored) + runningBytes,
      failure: this.#failure,
    }
  }

  /** Ends the carrier. Never rejects. @param pullError the kubelet's message, if it has failed to pull the carrier */
  async end(pullError?: string): Promise<RepairProgress> {
    this.#ended.abort()
    await this.#running
    const pull = this.#pull
    pull?.carrier[Symbol.dispose]()
    if (pull === undefined || this.#phase === 'done') return this.#progress(0)
    if (await this.#hasAllLayers().catch(() => false)) {
      this.#phase = 'done'
      this.#failure = undefined
    } else if (pullError !== undefined && this.#failure?.code !== 'NO_SPACE')
      this.#failure = await this.#causeOf(pull, pullError)
    return this.#progress(0)
  }

  /** Containerd reports only the error of its first host, which is the mirror's 404. */
  async #causeOf(
    { build, carrier }: { readonly build: StoredBuild; readonly carrier: Carrier },
    pullError: string,
  ): Promise<RepairFailure> {
    const { registry, digest } = build.reference
    if (!carrier.wasServed())
      return {
        code: 'CARRIER_MISSED',
        detail: `containerd did not get the carrier from the mirror (${pullError})`,
      }
    const state = await this.#options.registryClient.checkOutage(byDigest(build.reference, digest), 'usual')
    if (state === 'down') return registryDown(registry)
    const detail = `${registry} did not serve the layers: it rejects the pod's credentials, limits its rate, or has deleted the image`
    return { code: 'REGISTRY_REFUSED', detail }
  }
}
