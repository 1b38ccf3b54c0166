import type { RealisticImageSpec } from '../../support/realistic-image.ts'
import { fastLinks, mib, type Rates, slowLinks } from '../support/bench-lab.ts'

export interface Workload {
  readonly title: string
  readonly nodes: number
  /** The first node has the image already. */
  readonly hasHolder?: boolean
  /** How many nodes pull concurrently. */
  readonly pullers: number
  readonly image: Omit<RealisticImageSpec, 'seed'> & { readonly sizeBytes: number }
  /** Default: no limit. */
  readonly rates?: Rates
  readonly hasLatency?: boolean
  /** The indexes of the nodes whose Starling and containerd use no AES instructions. */
  readonly nodesWithoutAes?: readonly number[]
  /** Compares the mirrors' CPU time only. Every byte comes from a peer, even if the registry would be faster. */
  readonly isCpuOnly?: boolean
  readonly rounds: number
}

/** A healthy rollout that takes more registry copies fails its benchmark. */
export const maxRolloutCopies = 1.1

const rollout = { nodes: 8, pullers: 8, image: { layerCount: 14, sizeBytes: 200 * mib }, rates: slowLinks }
const fromPeer = { nodes: 2, pullers: 1, hasHolder: true }
const cipherCost = { ...fromPeer, image: rollout.image, isCpuOnly: true, rounds: 5 }
const tinyLayers = { layerCount: 40, sizeBytes: 40 * 20_000, sizes: 'even' } as const

export const workloads: Readonly<Record<string, Workload>> = {
  rollout: { title: 'Rollout: 8 nodes, 200 MiB in 14 layers, slow links', ...rollout, rounds: 5 },
  zones: { title: 'The rollout with latency, in two zones', ...rollout, hasLatency: true, rounds: 1 },
  'slow-uplink': {
    title: 'Rollout: 6 nodes, 12 MiB in 14 layers, a registry behind 4 Mbit/s',
    nodes: 6,
    pullers: 6,
    image: { layerCount: 14, sizeBytes: 12 * mib },
    rates: { ...fastLinks, upstreamMbit: 4 },
    rounds: 3,
  },
  'fast-rollout': {
    title: 'Rollout: 4 nodes, 200 MiB in 14 layers, fast links',
    nodes: 4,
    pullers: 4,
    image: rollout.image,
    rounds: 5,
  },
  'small-rollout': {
    title: 'Rollout: 4 nodes, 30 layers of 200 KiB, fast links',
    nodes: 4,
    pullers: 4,
    image: { layerCount: 30, sizeBytes: 30 * 200 * 1024, sizes: 'even' },
    rounds: 7,
  },
  files: {
    title: '212 MiB of files in 14 gzip layers, from a peer',
    ...fromPeer,
    image: { layerCount: 14, sizeBytes: 212 * mib, content: 'files' },
    rounds: 3,
  },
  'tiny-peer': { title: '40 layers of 20 KB, from a peer', ...fromPeer, image: tinyLayers, rounds: 7 },
  'tiny-miss': {
    title: '40 layers of 20 KB that no node has',
    nodes: 2,
    pullers: 1,
    image: tinyLayers,
    rounds: 7,
  },
  aes: { title: '200 MiB from a peer, with AES instructions', ...cipherCost },
  'no-aes': {
    title: '200 MiB from a peer, without AES instructions',
    ...cipherCost,
    nodesWithoutAes: [0, 1],
  },
  'no-aes-holder': {
    title: '200 MiB from a peer that lacks AES instructions',
    ...cipherCost,
    nodesWithoutAes: [0],
  },
  'no-aes-puller': {
    title: '200 MiB to a node that lacks AES instructions',
    ...cipherCost,
    nodesWithoutAes: [1],
  },
  'large-layer': {
    title: 'One layer of 1 GiB, from a peer',
    ...fromPeer,
    image: { layerCount: 1, sizeBytes: 1024 * mib },
    rounds: 3,
  },
}
