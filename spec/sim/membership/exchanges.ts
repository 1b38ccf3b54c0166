import { HostRates } from '../../../lib/base/core/host-rates.ts'
import {
  decodeUpdates,
  encodeRequest,
  encodeUpdates,
  exchangeTimeoutMs,
  updatesMissingFrom,
} from '../../../lib/cluster/membership/machine/exchange.ts'
import type { MembershipMachine } from '../../../lib/cluster/membership/machine/machine.ts'
import type { MemberUpdate } from '../../../lib/cluster/membership/machine/messages.ts'
import { defaultInboundLimits } from '../../../lib/cluster/network/inbound-limiter.ts'
import type { SimKernel } from '../kernel.ts'

/** CPU cost of encoding, or decoding and comparing, one update, measured with 10,000 updates. */
const updateCpuMs = 0.001
/** Encoded size of an update without accusers. */
const updateSizeBytes = 34
/** CPU cost per message and per byte on an open connection between real nodes. */
const messageCpuMs = 0.5
const byteCpuMs = 6e-6

/** The part of the simulated cluster that exchanges need. */
export interface ExchangePorts {
  readonly kernel: SimKernel
  readonly machine: (name: string) => MembershipMachine
  readonly hostOf: (name: string) => string
  readonly hear: (name: string, from: string, updates: readonly MemberUpdate[]) => void
}

/** Simulates push/pull over open connections, including CPU queueing and the timeouts of `Exchanger`. */
export class SimExchanges {
  readonly #ports: ExchangePorts
  readonly #rates = new Map<string, HostRates>()
  /** Deadlines of each node's running exchanges, by peer. */
  readonly #running = new Map<string, Map<string, number>>()

  constructor(ports: ExchangePorts) {
    this.#ports = ports
  }

  /** Clears a node's exchange state for a restart. */
  boot(name: string): void {
    this.#running.set(name, new Map())
    this.#rates.delete(name)
  }

  /** Exchanges with a peer on first contact. Returns false if the peer's per-second admission limit is reached. */
  join(name: string, other: string): boolean {
    const { kernel, hostOf } = this.#ports
    if (kernel.connect(name, other) !== 'answered') return false
    let rates = this.#rates.get(other)
    if (rates === undefined) {
      rates = new HostRates(defaultInboundLimits, kernel.clockOf(other))
      this.#rates.set(other, rates)
    }
    const host = hostOf(name)
    if (rates.refusal(host) !== undefined) return false
    rates.met(host)
    this.begin(name, other)
    return true
  }

  begin(name: string, other: string): void {
    const { kernel, machine } = this.#ports
    if (kernel.connect(name, other) !== 'answered') return
    const running = this.#running.get(name)
    if (running === undefined || (running.get(other) ?? 0) > kernel.nowMs()) return
    const untilMs = kernel.nowMs() + exchangeTimeoutMs
    running.set(other, untilMs)
    this.#pass(name, other, [encodeRequest({ kind: 'state' })], () => {
      const updates = machine(other).state()
      const frames = [...encodeUpdates(updates)]
      kernel.charge(other, 0, updates.length * updateCpuMs)
      this.#pass(other, name, frames, () => {
        running.delete(other)
        if (kernel.nowMs() <= untilMs) this.#hearState(name, other, frames)
      })
    })
  }

  #hearState(name: string, other: string, frames: readonly Uint8Array[]): void {
    const { kernel, machine, hear } = this.#ports
    kernel.charge(name, 0, (sizeOf(frames) / updateSizeBytes) * updateCpuMs)
    const told = frames.flatMap(decodeUpdates)
    hear(name, other, told)
    const lacking = updatesMissingFrom(told, machine(name).state())
    if (lacking.length === 0) return
    const pushed = [...encodeUpdates(lacking)]
    kernel.charge(name, 0, lacking.length * updateCpuMs)
    this.#pass(name, other, pushed, () => {
      kernel.charge(other, 0, lacking.length * updateCpuMs)
      hear(other, name, pushed.flatMap(decodeUpdates))
    })
  }

  /** `arrived` runs on the core of the receiver. */
  #pass(from: string, to: string, frames: readonly Uint8Array[], arrived: () => void): void {
    const { kernel } = this.#ports
    const sizeBytes = sizeOf(frames)
    const cpuMs = messageCpuMs + sizeBytes * byteCpuMs
    kernel.charge(from, sizeBytes, cpuMs)
    kernel.scheduleFor(to, kernel.delayMs(), () => {
      kernel.charge(to, 0, cpuMs)
      arrived()
    })
  }
}

function sizeOf(frames: readonly Uint8Array[]): number {
  return frames.reduce((sum, frame) => sum + frame.length, 0)
}
