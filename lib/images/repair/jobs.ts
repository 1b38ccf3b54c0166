import { sharesCriImages } from '../../adapters/containerd-config/containerd-check.ts'
import { LayerReferences } from '../../adapters/stores/containerd/layer-references.ts'
import { RepairStore } from '../../adapters/stores/containerd/layer-repair.ts'
import type { RegistryClient } from '../../adapters/upstream/registry-client.ts'
import { forEachBounded } from '../../base/core/bounded.ts'
import type { CatalogMark } from '../../base/core/cluster.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import { type Digest, isDigest } from '../../base/core/digest.ts'
import { describeError, StarlingError } from '../../base/core/errors.ts'
import { fieldsOf, isObject } from '../../base/core/is-object.ts'
import type { Logger } from '../../base/core/ports.ts'
import {
  type LayerSurvey,
  maxSurveyed,
  type RepairActions,
  type RepairProgress,
  type RepairTarget,
} from '../../base/core/repair.ts'
import type { PeerNetwork } from '../../mirror/wiring/peer-network-parts.ts'
import { claimMark, repairClaim } from '../keep/plan/cluster.ts'
import type { Carriers } from './carriers.ts'
import { RepairJob, type RepairJobOptions } from './job.ts'
import { findBuild, surveyBuild } from './survey.ts'

const waitMs = 3000
/** A repair ends this long after the command's last request. Admission webhooks can delay a pod for half a minute. */
const abandonedAfterMs = 120_000
const maxJobs = 4
const concurrentSurveys = 4

/** The store operations of one job or request. Disposing it closes its connections. */
export type JobStore = RepairJobOptions['store'] & Pick<RepairStore, 'removeNames'> & Disposable

/** Containerd, given its socket. */
export interface RepairAdapters {
  openStore(socket: string): JobStore
  /** See `LayerReferences.retain`. */
  retain(socket: string, manifest: Digest): Promise<void>
}

const containerd: RepairAdapters = {
  openStore: (socket) => new RepairStore(socket),
  async retain(socket, manifest) {
    using references = new LayerReferences(socket)
    await references.retain(manifest)
  },
}

export interface RepairJobsOptions {
  readonly config: () => NodeConfig
  readonly network: () => PeerNetwork | undefined
  readonly carriers: Carriers
  readonly registryClient: RegistryClient
  readonly upstream: RepairJobOptions['upstream']
  readonly log: Logger
}

interface Running {
  readonly job: RepairJob
  readonly store: JobStore
  expiry?: NodeJS.Timeout
  claims: readonly CatalogMark[]
}

const invalid = (field: string) => new StarlingError('USAGE', `the repair request has no valid ${field}`)

function parseTarget(value: unknown): RepairTarget {
  const { name, digest } = fieldsOf(value)
  if (typeof name !== 'string' || (digest !== undefined && !isDigest(digest))) throw invalid('image')
  return { name, digest }
}

/** Handles the `RepairActions` of one node. */
export class RepairJobs {
  readonly #options: RepairJobsOptions
  readonly #running = new Map<string, Running>()

  readonly #adapters: RepairAdapters
  /**
   * The peer network in which the jobs' claims were announced. A restarted network has no catalog marks, so the claims must be
   * announced again.
   */
  #claimedIn: WeakRef<PeerNetwork> | undefined

  constructor(options: RepairJobsOptions, adapters = containerd) {
    this.#options = options
    this.#adapters = adapters
  }

  /** @throws StarlingError USAGE, NOT_FOUND, STORE_UNAVAILABLE */
  async handle(action: keyof RepairActions, body: unknown): Promise<RepairActions[typeof action][1]> {
    const { id, image, images, restored, phase, pullError } = isObject(body) ? body : {}
    if (action === 'repair-survey') {
      if (!Array.isArray(images) || images.length > maxSurveyed) throw invalid('list of images')
      return this.#survey(images.map(parseTarget))
    }
    if (typeof id !== 'string') throw invalid('id')
    if (action === 'repair-end') return this.#end(id, typeof pullError === 'string' ? pullError : undefined)
    if (action === 'repair-start') {
      if (!Array.isArray(restored) || !restored.every(isDigest)) throw invalid('list of layers')
      if (!this.#running.has(id)) this.#start(id, parseTarget(image), restored)
    }
    const running = this.#running.get(id)
    if (running === undefined)
      throw new StarlingError('NOT_FOUND', 'the repair has ended, for example because Starling has restarted')
    clearTimeout(running.expiry)
    running.expiry = setTimeout(() => void this.#end(id), abandonedAfterMs).unref()
    if (this.#options.network() !== this.#claimedIn?.deref()) this.#announceClaims()
    return running.job.wait(phase === 'carrier' ? phase : 'preparing', waitMs)
  }

  #socket(): string {
    const { store } = this.#options.config()
    if (store.type === 'containerd' && sharesCriImages(store)) return store.socket
    throw new StarlingError('USAGE', "the node does not share the images of containerd's namespace k8s.io")
  }

  #current() {
    const network = this.#options.network()
    return network?.hasInventory() ? { config: this.#options.config(), network } : undefined
  }

  #sources() {
    const sources = this.#current()
    if (sources !== undefined) return sources
    throw new StarlingError('USAGE', 'the node mirrors no registry, or has not listed its images yet')
  }

  async #survey(targets: readonly RepairTarget[]): Promise<LayerSurvey[]> {
    using store = this.#adapters.openStore(this.#socket())
    const sources = { store, ...this.#sources() }
    const surveys: LayerSurvey[] = []
    await forEachBounded(targets.entries(), concurrentSurveys, async ([index, target]) => {
      surveys[index] = await surveyBuild(await findBuild(target, sources), sources)
    })
    return surveys
  }

  #start(id: string, target: RepairTarget, restored: readonly Digest[]): void {
    if (this.#running.size >= maxJobs)
      throw new StarlingError('USAGE', `${maxJobs} other repairs are running on the node; try again later`)
    const socket = this.#socket()
    // Throws if the node has no peer network now. Only a job that has already started waits for the network to restart.
    this.#sources()
    const store = this.#adapters.openStore(socket)
    const job = new RepairJob(target, restored, {
      ...this.#options,
      current: () => this.#current(),
      store,
      retain: (manifest) => this.#adapters.retain(socket, manifest),
      claim: (registry, layers) => {
        running.claims = layers.map((digest) => claimMark(registry, digest, repairClaim))
        this.#announceClaims()
      },
    })
    const running: Running = { job, store, claims: [] }
    this.#running.set(id, running)
  }

  #announceClaims(): void {
    const claims = [...this.#running.values()].flatMap((one) => one.claims)
    const network = this.#options.network()
    network?.catalog.setMarks(claims, 'repair-claims')
    this.#claimedIn = network && new WeakRef(network)
  }

  /** Never rejects. */
  async #end(id: string, pullError?: string): Promise<RepairProgress | null> {
    const running = this.#running.get(id)
    if (running === undefined) return null
    this.#running.delete(id)
    clearTimeout(running.expiry)
    using store = running.store
    const progress = await running.job.end(pullError)
    this.#announceClaims()
    await store.removeNames(this.#options.carriers.leftovers()).catch((error) => this.#failed(error))
    return progress
  }

  /** Removes the carriers that containerd has stored after their end, or before a restart. Never rejects. */
  async removeLeftovers(): Promise<void> {
    try {
      using store = this.#adapters.openStore(this.#socket())
      await store.removeNames(this.#options.carriers.leftovers())
    } catch (error) {
      this.#failed(error)
    }
  }

  #failed(error: unknown): void {
    this.#options.log.warn({ error: describeError(error) }, 'cannot remove the carrier of a repair')
  }

  async stop(): Promise<void> {
    await Promise.all([...this.#running.keys()].map((id) => this.#end(id)))
  }
}
