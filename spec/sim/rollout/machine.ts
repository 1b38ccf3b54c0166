/** What the parts of the simulation know of each other. */
import type { Digest } from '../../../lib/base/core/digest.ts'
import { ingestStepBytes, type RegistryControl } from '../../../lib/base/core/lookup.ts'
import type { DatagramTransport } from '../../../lib/base/core/messaging.ts'
import type { MemberRecord } from '../../../lib/base/core/peer.ts'
import type { PeerId } from '../../../lib/base/core/peer-id.ts'
import type { Rng } from '../../../lib/base/core/ports.ts'
import type { SpoolState } from '../../../lib/base/core/spool.ts'
import type { Scheduler } from '../../../lib/mirror/registry/transfer/scheduler.ts'
import type { TransferBudget } from '../../../lib/mirror/registry/transfer/transfer-budget.ts'
import type { Connection, Flow, Flows, Link } from './links.ts'
import type { Layer, Network } from './network.ts'
import type { Pauses } from './pauses.ts'
import type { Cpu, Stage } from './resources.ts'
import type { Process, VirtualTime } from './virtual-time.ts'

/**
 * `killed`: the machine's processes are gone. `frozen`: Starling is stopped. `paused`: containerd is. `isolated`: TCP to
 * peers is dropped, while UDP and the registry work. `slow`: the node's link has a fiftieth of its rate.
 * `hung`: its connections to the registry deliver nothing. `slow-disk`: containerd writes at a fiftieth of the
 * link's rate.
 */
export const faults = ['killed', 'frozen', 'paused', 'isolated', 'slow', 'hung', 'slow-disk'] as const
export type Fault = (typeof faults)[number]

/** See `Cluster`. */
export interface World {
  readonly network: Network
  readonly time: VirtualTime
  readonly flows: Flows
  readonly rng: Rng
  readonly pauses: Pauses
  readonly nodes: readonly Machine[]
  readonly isRegistryStalled: boolean
  readonly trace: ((line: string) => void) | undefined
  messages: number
  requeues: number
  node(peerId: PeerId): Machine
  path(from: Machine | undefined, to: Machine): Link[]
  roundTripMs(node: Machine, other: Machine | undefined): number
  holdersOf(digest: Digest): readonly { readonly node: Machine; readonly atMs: number }[]
  announce(node: Machine, digest: Digest): void
}

/** See `SimNode`. */
export interface Machine extends Process {
  readonly cluster: World
  readonly index: number
  readonly name: string
  readonly peerId: PeerId
  readonly zone: number
  readonly record: MemberRecord
  readonly up: Link
  readonly down: Link
  readonly uploadLimit: Link
  readonly cpu: Cpu
  readonly containerdCpu: Cpu
  readonly disk: Stage
  /** The rate at which data can pass through Starling into containerd's store. */
  readonly writeRate: number
  readonly scheduler: Scheduler
  readonly budget: TransferBudget
  readonly control: RegistryControl
  readonly containerd: {
    readonly downloads: ReadonlyMap<Digest, Download>
    write(download: Download, offset: number): void
    declined(download: Download, response: 'not-found' | 'truncated'): void
  }
  readonly uploads: Map<object, Machine>
  readonly received: Record<'registry' | 'near' | 'far', number>
  readonly fault: Fault | undefined
  readonly isKnownDead: boolean
  readonly provesAlive: boolean
  readonly isContainerdRunning: boolean
  readonly onDatagram: Parameters<DatagramTransport['onDatagram']>[0]
  readonly handlers: ReadonlyMap<string, (from: PeerId, body: Uint8Array) => Uint8Array[]>
  trace(line: string): void
  hasConnection(from: Machine): boolean
  connect(from: Machine | undefined): Connection
  keep(from: Machine | undefined, connection: Connection): void
  stored(download: Download): void
}

/** See `MirrorRequest`. */
interface OpenRequest {
  readonly answer: { readonly source: Download | undefined } | undefined
  passedFrom(offset: number): number
  drain(): void
  close(): void
}

/** One blob in containerd's store. */
export class Download {
  readonly digest: Digest
  readonly sizeBytes: number
  readonly node: Machine
  readonly attemptMs: number
  state: 'open' | 'done' | 'gone' = 'open'
  offset = 0
  /** The host of the current or next request. */
  host: 'mirror' | 'registry' = 'mirror'
  request: OpenRequest | undefined
  flow: Flow | undefined
  breaks = 0
  /** The data that was read ahead, and the transfer that adds to it. */
  spool: SpoolState | undefined
  filler: OpenRequest | undefined

  constructor({ digest, sizeBytes }: Layer, node: Machine) {
    this.digest = digest
    this.sizeBytes = sizeBytes
    this.node = node
    this.attemptMs = node.cluster.time.nowMs
  }

  /** The length of the file. */
  get writtenBytes(): number {
    return this.state === 'done' ? this.sizeBytes : this.offset - (this.offset % ingestStepBytes)
  }
}
