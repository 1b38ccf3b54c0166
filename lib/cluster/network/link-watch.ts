import type { Clock } from '../../base/core/ports.ts'
import { type MachineAddress, machineAddresses } from './machine-addresses.ts'

/** Listing the interfaces takes milliseconds on a node with many pods, so a result is reused for this long. */
const cacheMs = 10
/** Below containerd's 30 s timeout for response headers. A longer outage counts as a change of the network. */
const maxOutageMs = 25_000
/**
 * An outage lasts this long after the carrier is back. Linux takes three seconds to give up an ARP or NDP resolution,
 * and a new connection fails together with a resolution that began during the outage.
 */
const settleMs = 3000

interface Outage {
  readonly beganMs: number
  /** When the link last went down, which is later than `beganMs` if it flaps. */
  readonly downMs: number
  /** When the link came back. Undefined while it is down. */
  readonly upMs: number | undefined
}

export interface LinkWatchOptions {
  /** This node's preferred address in the cluster. */
  readonly host: () => string | undefined
  readonly clock: Pick<Clock, 'monotonicMs'>
  readonly machine?: () => readonly MachineAddress[]
}

/**
 * Detects when the network interface that connects this node to the cluster loses its carrier. The system does not list
 * such an interface, whereas it still lists one whose address has changed.
 */
export class LinkWatch {
  readonly #options: LinkWatchOptions
  #device: string | undefined
  #outage: Outage | undefined
  #checkedMs = Number.NEGATIVE_INFINITY

  constructor(options: LinkWatchOptions) {
    this.#options = options
    this.check()
  }

  /** The monotonic time at which the link was last seen going down, or undefined if it is up and has settled. */
  downSinceMs(): number | undefined {
    if (this.#options.clock.monotonicMs() - this.#checkedMs >= cacheMs) this.check()
    return this.#outage?.downMs
  }

  /** Call this periodically, so that the interface is known before it fails. */
  check(machine = (this.#options.machine ?? machineAddresses)()): void {
    const nowMs = this.#options.clock.monotonicMs()
    this.#checkedMs = nowMs
    const isDown = this.#device !== undefined && !machine.some(({ device }) => device === this.#device)
    this.#outage = nextOutage(this.#outage, isDown, nowMs)
    if (this.#outage !== undefined) return
    const host = this.#options.host()
    this.#device = machine.find((address) => address.host === host)?.device
  }
}

function nextOutage(outage: Outage | undefined, isDown: boolean, nowMs: number): Outage | undefined {
  if (outage === undefined) return isDown ? { beganMs: nowMs, downMs: nowMs, upMs: undefined } : undefined
  if (nowMs - outage.beganMs >= maxOutageMs) return undefined
  if (isDown) return outage.upMs === undefined ? outage : { ...outage, downMs: nowMs, upMs: undefined }
  const upMs = outage.upMs ?? nowMs
  return nowMs - upMs < settleMs ? { ...outage, upMs } : undefined
}
