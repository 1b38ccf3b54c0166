import { normaliseTransfer } from '../../../lib/base/config/transfer-section.ts'
import type { Digest } from '../../../lib/base/core/digest.ts'
import { digestOf } from '../../mirror/flights/planner/support.ts'
import { seededRng } from '../random.ts'

export const mib = 2 ** 20
/** One Mbit/s in bytes per second. */
export const mbit = 125_000
export const imageName = { registry: 'registry.test', repository: 'app' } as const

/**
 * A simulated cluster. Zone 0 is central. Every other zone has one link to it, which also carries that zone's downloads
 * from the registry. All nodes share the registry's link.
 */
export interface Network {
  readonly seed: number
  /** The zone of each node. */
  readonly zones: readonly number[]
  /** False if the nodes do not know their zones, so that they take every peer for a near one. */
  readonly hasZoneLabels: boolean
  readonly nodeMbit: number
  readonly registryMbit: number
  readonly zoneMbit: number
  /** The round trips within a zone, across a zone's link, and from the central zone to the registry. */
  readonly nodeRoundTripMs: number
  readonly zoneRoundTripMs: number
  readonly registryRoundTripMs: number
  /** `private`: only containerd has credentials, so Starling cannot check its blobs. */
  readonly registry: 'public' | 'private' | 'unreachable'
  /** Containerd's `max_concurrent_downloads`. */
  readonly slots: number
  /** The nodes start their pulls within this time. */
  readonly spreadMs: number
  /** The share of datagrams that are lost. */
  readonly lossRate: number
  /** If positive, each node's Starling pauses half of the time, for up to this long. */
  readonly pauseMs: number
  readonly isMetered: boolean
  /** False models a mirror that never requeues a request. */
  readonly requeues: boolean
  /** Each pull begins with a small configuration blob, as a real one does. Without it, nodes race for the layers. */
  readonly hasConfig: boolean
  /** False for a control, in which containerd uses only the registry. */
  readonly hasMirror: boolean
  /** False for a control that shows the cost of trials. */
  readonly hasTrials: boolean
  /** Writes of data from peers do not wait for the disk. Only containerd's commit of a blob does. */
  readonly hasPageCache: boolean
  /** `transfer.readAhead`. */
  readonly readAheadBytes: number
}

export function network(nodes: number, more: Partial<Network> = {}): Network {
  return {
    seed: 1,
    zones: Array(nodes).fill(0),
    hasZoneLabels: true,
    nodeMbit: 200,
    registryMbit: 100,
    zoneMbit: 1000,
    nodeRoundTripMs: 1,
    zoneRoundTripMs: 10,
    registryRoundTripMs: 10,
    registry: 'public',
    slots: 3,
    spreadMs: 200,
    lossRate: 0,
    pauseMs: 0,
    isMetered: false,
    requeues: true,
    hasConfig: true,
    hasMirror: true,
    hasPageCache: false,
    hasTrials: true,
    readAheadBytes: normaliseTransfer().readAheadBytes,
    ...more,
  }
}

export interface Layer {
  readonly digest: Digest
  readonly sizeBytes: number
}

/** An image of uneven layers, of which a few hold most of the data. */
export function image(name: string, layers: number, sizeBytes: number, seed = 1): Layer[] {
  const rng = seededRng(seed)
  const weights = Array.from({ length: layers }, () => rng.next() ** 6)
  const sum = weights.reduce((a, b) => a + b)
  return weights.map((weight, index) => ({
    digest: digestOf(`${name} ${seed} ${index}`),
    sizeBytes: 100 + Math.round((sizeBytes * weight) / sum),
  }))
}

export function layersOf(name: string, ...sizesMib: number[]): Layer[] {
  return sizesMib.map((size, index) => ({
    digest: digestOf(`${name} ${index}`),
    sizeBytes: Math.round(size * mib),
  }))
}

/** The configuration blob of an image. */
export function configOf(layers: readonly Layer[]): Layer {
  return { digest: digestOf(`config ${layers.map(({ digest }) => digest)}`), sizeBytes: 500 }
}

export function sizeOf(layers: readonly Layer[]): number {
  return layers.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
}
