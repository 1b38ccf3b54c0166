import {
  listExternalIps,
  listServiceIps,
  listServiceNodes,
  readExternalIp,
} from '../../adapters/kubernetes/addresses.ts'
import { namespaceReader } from '../../adapters/kubernetes/namespaces.ts'
import { createNodeApi, createPodClient, type NodeApi } from '../../adapters/kubernetes/node-api.ts'
import { podLister } from '../../adapters/kubernetes/pods.ts'
import { removeStartupTaint } from '../../adapters/kubernetes/startup-taint.ts'
import { readZone } from '../../adapters/kubernetes/zone.ts'
import { describeError } from '../../base/core/errors.ts'
import type { Endpoint, ExpectedNodes } from '../../base/core/peer.ts'
import type { ListPods, ReadNamespace } from '../../base/core/pods.ts'
import type { Logger } from '../../base/core/ports.ts'
import { createSystemRng, systemClock } from '../../base/system/clock.ts'
import { upTo } from '../../base/system/within.ts'

/** Starling starts without waiting for its Node object, so a long timeout delays nothing. It only ends requests that can never succeed. */
const nodeTimeoutMs = 3_600_000
/** After this time, a pod with an external address starts without it, and restarts its peer network when the address arrives. */
const addressTimeoutMs = 20_000
/** After this time a pod that cannot start exits, and tries again when the kubelet restarts it. */
const failureTimeoutMs = 10_000

/** The Kubernetes options of `starling agent`. */
export interface PodOptions {
  readonly startupTaint?: string
  /** In milliseconds. */
  readonly startupTaintTimeout: number
  readonly zoneLabel?: string
  readonly listPods?: boolean
  readonly externalIp?: boolean
  /** As `NAMESPACE/NAME`. */
  readonly peerService?: string
}

/** The startup steps that use the Kubernetes API. Each does nothing unless its option is set. */
export class PodStartup {
  readonly #options: PodOptions
  readonly #api: NodeApi = createNodeApi(process.env)
  readonly #send = createPodClient(process.env)
  readonly #rng = createSystemRng()
  #isReadingNode = false

  /** @throws StarlingError USAGE outside a pod */
  constructor(options: PodOptions) {
    this.#options = options
  }

  /** Whether `exportVariables` is still running. */
  get isReadingNode(): boolean {
    return this.#isReadingNode
  }

  /** Sets `NODE_EXTERNAL_IP` and `NODE_ZONE` for the configuration file. A zone from the pod's label takes precedence. */
  async exportVariables(log: Logger, signal: AbortSignal): Promise<void> {
    const { zoneLabel: label, externalIp } = this.#options
    const options = { api: this.#api, rng: this.#rng, log, timeoutMs: nodeTimeoutMs }
    this.#isReadingNode = true
    if (label !== undefined) process.env.NODE_ZONE ||= await readZone({ ...options, label }, signal)
    const address = externalIp === true ? await readExternalIp(options, signal) : ''
    if (address !== '') process.env.NODE_EXTERNAL_IP = address
    this.#isReadingNode = false
  }

  /**
   * A node's certificates get their addresses when it starts, so a pod with an external address waits for its Node. Never rejects.
   * @param variables the result of `exportVariables`
   */
  async waitForAddress(variables: Promise<void> | undefined): Promise<void> {
    if (this.#options.externalIp === true && variables !== undefined) await upTo(addressTimeoutMs, variables)
  }

  /** Returns the peers that DNS cannot provide. Never throws. */
  async discoverPeers(
    resolved: readonly Endpoint[],
    port: number,
    log: Logger,
    signal: AbortSignal,
  ): Promise<Endpoint[]> {
    const { peerService, externalIp } = this.#options
    const results = await Promise.allSettled([
      peerService !== undefined && resolved.length === 0
        ? listServiceIps(this.#send, peerService, signal)
        : [],
      externalIp === true ? listExternalIps(this.#send, signal) : [],
    ])
    return results.flatMap((result) => {
      if (result.status === 'fulfilled') return result.value.map((host) => ({ host, port }))
      log.warn({ error: describeError(result.reason) }, 'cannot list peers through the Kubernetes API')
      return []
    })
  }

  /** The nodes that have a pod of the peer Service. */
  expectedNodes(signal: AbortSignal): ExpectedNodes | undefined {
    const source = this.#options.peerService
    return source === undefined
      ? undefined
      : { source, list: () => listServiceNodes(this.#send, source, signal) }
  }

  listPods(signal: AbortSignal): ListPods | undefined {
    return this.#options.listPods ? podLister(this.#send, process.env.NODE_NAME ?? '', signal) : undefined
  }

  readNamespace(signal: AbortSignal): ReadNamespace | undefined {
    return this.#options.listPods ? namespaceReader(this.#send, signal) : undefined
  }

  /** Removes the startup taint once `pendingReason` returns undefined, or after the timeout. Never throws. */
  async untaint(
    pendingReason: () => string | undefined,
    log: Logger,
    signal: AbortSignal,
    timeoutMs = this.#options.startupTaintTimeout,
  ): Promise<void> {
    const key = this.#options.startupTaint
    if (key === undefined) return
    await removeStartupTaint(
      { api: this.#api, rng: this.#rng, clock: systemClock, log, key, timeoutMs, pendingReason },
      signal,
    )
  }

  /** A crash-looping pod never reaches its timeout, and must not keep workloads off the node. */
  untaintAfterFailure(log: Logger): Promise<void> {
    return this.untaint(() => 'Starling failed to start', log, AbortSignal.timeout(failureTimeoutMs), 0)
  }
}
