import type { WantedHosts } from '../adapters/hosts-toml/hosts-toml-sync.ts'
import { mirrorChange } from '../base/config/change-effects.ts'
import type { NodeSettings } from '../base/config/settings-watcher.ts'
import type { MirrorSet } from '../base/core/cluster.ts'
import { complete } from '../base/core/compose.ts'
import type { NodeConfig } from '../base/core/config.ts'
import { describeError } from '../base/core/errors.ts'
import type { RegistryControl } from '../base/core/lookup.ts'
import { type Endpoint, isReachable } from '../base/core/peer.ts'
import { type Problem, problem } from '../base/core/problems.ts'
import { TaskQueue } from '../base/system/task-queue.ts'
import { FlightMemory } from '../mirror/flights/options.ts'
import { mapsPathOf } from '../mirror/registry/integrity/service.ts'
import { createRegistryService, type RegistryService } from '../mirror/registry/threads/registry-service.ts'
import type { PeerNetwork, PeerNetworkOptions } from '../mirror/wiring/peer-network-parts.ts'
import { HandOver, interimControl, type KnownCluster } from './hand-over.ts'
import { createPeerNetwork } from './peer-network.ts'

const retryMs = 15_000

export interface MirrorOptions {
  readonly settings: NodeSettings
  /** The dependencies of each new peer network. */
  readonly parts: Omit<PeerNetworkOptions, 'config' | 'registry' | 'flightMemory'>
  /** Called after each change, with the address at which containerd can now reach the mirror. */
  readonly updateHostsToml: (wanted: WantedHosts) => Promise<void>
}

export function isEmpty(mirrors: MirrorSet): boolean {
  return mirrors.names.length === 0 && !mirrors.wildcard
}

function knownBy({ membership, catalog }: PeerNetwork): KnownCluster {
  const reachableMembers = membership.members().filter(({ state }) => isReachable(state)).length
  return { reachableMembers, catalog: catalog.summaries() }
}

/**
 * Runs the registry API and the peer network while any registry is mirrored. A configuration change may replace the
 * network, but the API stays up so that pulls continue.
 */
export class Mirror {
  readonly #options: MirrorOptions
  #settings: NodeSettings
  /** The configuration that the running parts have. */
  #running: NodeConfig
  #registry: RegistryService | undefined
  #network: PeerNetwork | undefined
  /** The previous network's view, which the new one must catch up with. */
  #known: KnownCluster = { reachableMembers: 0, catalog: [] }
  /** Set while the peer network restarts: from the stop of the old network until the new one handles lookups. */
  #interim:
    | { readonly stopped: RegistryControl; readonly next: PromiseWithResolvers<RegistryControl> }
    | undefined
  #handOver: HandOver | undefined
  #flightMemory = new FlightMemory()
  #problem: Problem | undefined
  #isStopping = false
  #limit: number | undefined
  readonly #turns = new TaskQueue()

  constructor(options: MirrorOptions) {
    this.#options = options
    this.#settings = options.settings
    this.#running = options.settings.config
    this.#problem = isEmpty(this.#settings.mirrors)
      ? undefined
      : problem('SHARING_PAUSED', 'sharing is starting')
  }

  network(): PeerNetwork | undefined {
    return this.#network
  }

  /** Applies an additional download rate limit, or removes it if undefined. */
  limitDownloads(bytesPerSecond: number | undefined): void {
    this.#limit = bytesPerSecond
    this.#registry?.tune(this.#withLimit(this.#running))
  }

  #withLimit(config: NodeConfig): NodeConfig {
    const { download, ...transfer } = config.transfer
    const rate = Math.min(download.bytesPerSecond, this.#limit ?? Number.POSITIVE_INFINITY)
    return { ...config, transfer: { ...transfer, download: { ...download, bytesPerSecond: rate } } }
  }

  /** The registry API's current listen addresses. */
  registryAddresses(): readonly Endpoint[] {
    return this.#registry?.addresses() ?? []
  }

  /** The problems of the listener for new nodes. */
  bootProblems(): Problem[] {
    return this.#registry?.bootProblems() ?? []
  }

  /** Why sharing is configured but not running, if that is the case. */
  problem(): Problem | undefined {
    return this.#problem
  }

  /** @throws StarlingError where a port, the store or a trust file can't be used */
  start(): Promise<void> {
    return this.#turns.run(async () => {
      await this.#apply()
      await this.#updateHostsToml()
    })
  }

  /** Applies new settings. A failure is not thrown, but recorded in `problem` and retried. */
  reconcile(settings: NodeSettings): Promise<void> {
    this.#settings = settings
    return this.#turns.run(async () => {
      if (this.#isStopping) return
      try {
        await this.#apply()
      } catch (error) {
        this.#problem = problem('SHARING_FAILED', describeError(error))
        const line = { problem: this.#problem.message, retryInMs: retryMs }
        this.#options.parts.log.error(line, 'cannot start sharing')
        setTimeout(() => void this.reconcile(this.#settings), retryMs).unref()
      }
      await this.#updateHostsToml()
    })
  }

  stop(): Promise<void> {
    this.#isStopping = true
    // A dashboard may keep showing this last status after the node is gone.
    this.#problem = problem('SHARING_PAUSED', 'the node is stopping')
    return this.#turns.run(() => this.#close())
  }

  async #apply(): Promise<void> {
    const { config, mirrors } = this.#settings
    if (isEmpty(mirrors)) {
      await this.#end()
    } else {
      this.#network?.applySettings(this.#settings)
      if (this.#registry !== undefined) await this.#change(this.#registry, config)
      this.#running = config
      if (this.#network === undefined) await this.#open()
    }
    this.#problem = undefined
  }

  /** Moves or tunes the registry API, and closes a network that the new configuration makes obsolete. */
  async #change(registry: RegistryService, config: NodeConfig): Promise<void> {
    const { log } = this.#options.parts
    const change = mirrorChange(this.#running, config)
    if (change.listener) {
      await registry.move(config)
      this.#running = { ...this.#running, registry: config.registry }
      this.#network?.membership.setFacts({ registryPort: config.registry.listen[0]?.port ?? 0 })
      log.info(
        { listen: config.registry.listen, oldForMs: config.shutdownGraceMs },
        'the registry API has moved; the old listener stays open for the grace period',
      )
    }
    if (change.bounds) {
      registry.tune(this.#withLimit(config))
      log.info({ transfer: config.transfer }, 'new transfers use the changed limits')
    }
    if (change.network) await this.#closeNetwork()
  }

  /** If it fails, only a registry API that was open before stays open. */
  async #open(): Promise<void> {
    const { parts } = this.#options
    const config = this.#running
    const before = this.#registry
    const network = await createPeerNetwork(
      complete(parts, {
        config,
        flightMemory: this.#flightMemory,
        registry: {
          setSource: (source) => {
            this.#registry?.setSource(source)
            this.#handOver?.look()
          },
          inspect: (digest) => this.#registry?.inspect(digest),
        },
      }),
    )
    const registry = before ?? this.#createRegistry(network)
    this.#registry = registry
    try {
      await registry.start()
      await network.start()
    } catch (error) {
      if (before === undefined) await this.#close(network)
      else await network.stop()
      throw error
    }
    this.#network = network
    if (before !== undefined) this.#handOverTo(network)
  }

  #createRegistry(network: PeerNetwork): RegistryService {
    const { credentials, log, metrics } = this.#options.parts
    const config = this.#running
    return createRegistryService({
      config,
      credentials,
      source: network.store.source(),
      control: network.control,
      mapsPath: mapsPathOf(config.dataDir),
      log: log.child({ part: 'registry' }),
      metrics,
    })
  }

  #handOverTo(network: PeerNetwork): void {
    this.#handOver = new HandOver({
      known: this.#known,
      current: () => knownBy(network),
      mirrors: () => this.#settings.mirrors,
      done: () => {
        this.#registry?.setControl(network.control)
        this.#interim?.next.resolve(network.control)
        this.#interim = undefined
      },
    })
    const look = () => {
      if (this.#network === network && network.hasInventory()) this.#handOver?.look()
    }
    network.catalog.onChanged(look)
    network.membership.onChange(look)
    look()
  }

  /** Stops the peer network. The registry API keeps using its last catalog. */
  async #closeNetwork(): Promise<void> {
    const network = this.#network
    if (network === undefined) return
    const { log } = this.#options.parts
    log.warn({}, 'this change of config.yaml restarts the peer network; the registry API stays available')
    this.#problem = problem('SHARING_PAUSED', 'sharing is restarting with a changed configuration')
    this.#known = this.#handOver?.known() ?? knownBy(network)
    // If this network stops before it has handled lookups, the one before it keeps handling them, with a new deadline.
    this.#interim ??= { stopped: network.control, next: Promise.withResolvers() }
    const { stopped, next } = this.#interim
    this.#registry?.setControl(interimControl(stopped, next.promise, () => this.#network?.control))
    this.#handOver?.cancel()
    this.#handOver = undefined
    this.#network = undefined
    await network.stop()
  }

  async #end(): Promise<void> {
    if (this.#registry === undefined) return
    await this.#close()
    const { registries } = this.#running
    this.#options.parts.log.info({ registries }, 'nothing is mirrored any more; all ports are closed')
  }

  async #close(network = this.#network): Promise<void> {
    const registry = this.#registry
    this.#handOver?.cancel()
    this.#handOver = undefined
    this.#network = undefined
    this.#registry = undefined
    this.#interim = undefined
    this.#flightMemory = new FlightMemory()
    await network?.leave()
    await network?.stop()
    await registry?.stop()
  }

  /** Writes a new address to hosts.toml only once the API listens there. */
  #updateHostsToml(): Promise<void> {
    const { config, registries } = this.#settings
    const { registry } = this.#registry === undefined ? config : this.#running
    return this.#options.updateHostsToml({ config: { ...config, registry }, registries })
  }
}
