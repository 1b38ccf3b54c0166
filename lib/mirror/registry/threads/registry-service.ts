import { setTimeout as delay } from 'node:timers/promises'
import type { NodeConfig } from '../../../base/core/config.ts'
import type { BlobSource } from '../../../base/core/content-store.ts'
import type { Digest } from '../../../base/core/digest.ts'
import type { RegistryControl } from '../../../base/core/lookup.ts'
import type { Endpoint } from '../../../base/core/peer.ts'
import type { Service } from '../../../base/core/ports.ts'
import type { Problem } from '../../../base/core/problems.ts'
import type { BootService } from '../boot/boot-service.ts'
import type { RegistryTuning } from '../limits.ts'
import { createRegistryHost, type RegistryHost, type RegistryHostOptions } from './host.ts'
import type { BootListening } from './messages.ts'

export interface RegistryServiceOptions
  extends Pick<RegistryHostOptions, 'credentials' | 'source' | 'control' | 'log' | 'metrics'> {
  readonly config: NodeConfig
  /** The directory of chunk maps. */
  readonly mapsPath: string
}

/**
 * Keeps the registry API available while its address or its control plane changes. A running pull knows only the old
 * address, so the old listener stays open for a grace period and finishes its responses.
 */
export interface RegistryService extends Service {
  /** Addresses that are listened on; empty before `start`. */
  addresses(): Endpoint[]
  /** Switches lookups to a new control plane. */
  setControl(control: RegistryControl): void
  /** Switches to a new content store location. */
  setSource(source: BlobSource): void
  tune(config: NodeConfig): void
  /** The problems of the listener for new nodes. */
  bootProblems(): Problem[]
  /** Verifies a local blob, and reports the result to `RegistryControl.damaged` or `verified`. */
  inspect(digest: Digest): void
  /**
   * Moves to the addresses and worker count of a new configuration.
   * @throws StarlingError PORT_IN_USE, leaving the current listener unchanged
   */
  move(config: NodeConfig): Promise<void>
}

/** Limits on the drain time and the number of old listeners. */
const maxTransferMs = 3_600_000
const maxRetiring = 2

function tuningOf({ registry, transfer, diskLimits }: NodeConfig): RegistryTuning {
  return { stallTimeoutMs: registry.stallTimeoutMs, transfer, diskLimits }
}

/** Nothing is opened before `start`, which throws StarlingError PORT_IN_USE. */
export function createRegistryService(options: RegistryServiceOptions): RegistryService {
  // Avoid capturing a replaced control plane, which would keep its catalog in memory.
  const { config: first, credentials, mapsPath, log, metrics } = options
  let { control, source } = options
  const answering = new Proxy({} as RegistryControl, { get: (_, name) => Reflect.get(control, name) })
  const ending = new AbortController()
  const retiring = new Map<RegistryHost, Promise<void>>()
  /** Receives every change from the time that its first worker starts. */
  let startingHost: RegistryHost | undefined
  const isEnding = () => ending.signal.aborted
  let boot: BootService | undefined
  let bootListening: BootListening | undefined
  let { registry: listener } = first
  let current = hostFor(first)
  let started: Promise<void> | undefined

  function hostFor(config: NodeConfig, held?: readonly Endpoint[]): RegistryHost {
    const { registry, shutdownGraceMs } = config
    return createRegistryHost({
      listen: [
        ...registry.listen,
        ...(registry.plainListen === undefined ? [] : [{ ...registry.plainListen, plain: true }]),
      ],
      ...(held === undefined ? {} : { held }),
      workers: registry.workers,
      credentials,
      source,
      control: answering,
      mapsPath,
      limits: { ...tuningOf(config), maxConnections: registry.maxConnections },
      graceMs: shutdownGraceMs,
      onBootEvent: (event) => boot?.observe(event),
      log,
      metrics,
    })
  }

  const serving = () => [current, ...retiring.keys()]
  const all = () => (startingHost === undefined ? serving() : [startingHost, ...serving()])

  async function retire(host: RegistryHost, graceMs: number): Promise<void> {
    host.retire()
    await delay(graceMs, undefined, { signal: ending.signal, ref: false }).catch(() => {})
    await host.stop(isEnding() ? graceMs : maxTransferMs)
    retiring.delete(host)
  }

  async function startBoot(): Promise<void> {
    if (first.boot === undefined) return
    const { BootService } = await import('../boot/boot-service.ts')
    if (isEnding()) return
    const apply = (listening: BootListening | undefined) => {
      bootListening = listening
      for (const host of all()) host.setBoot(listening)
    }
    boot = new BootService({ boot: first.boot, registry: () => listener, apply, log })
    await boot.start()
  }

  return {
    start() {
      started ??= current.start().then(startBoot)
      return started
    },
    async stop() {
      ending.abort()
      await boot?.stop()
      await Promise.all(all().map((host) => host.stop()))
      await Promise.all(retiring.values())
    },
    addresses: () => current.addresses().filter(({ plain }) => plain !== true),
    setControl(next) {
      control = next
    },
    setSource(next) {
      if (JSON.stringify(next) === JSON.stringify(source)) return
      source = next
      for (const host of all()) host.setSource(next)
    },
    tune(config) {
      for (const host of all()) host.tune(tuningOf(config))
    },
    bootProblems: () => boot?.problems() ?? [],
    inspect: (digest) => current.inspect(digest),
    async move(config) {
      const held = serving().flatMap((host) => host.addresses())
      const moved = hostFor(config, held)
      moved.setBoot(bootListening)
      startingHost = moved
      try {
        await moved.start()
      } finally {
        startingHost = undefined
      }
      const [oldest] = retiring.keys()
      if (retiring.size >= maxRetiring) void oldest?.stop()
      const old = current
      current = moved
      listener = config.registry
      retiring.set(old, retire(old, config.shutdownGraceMs))
    },
  }
}
