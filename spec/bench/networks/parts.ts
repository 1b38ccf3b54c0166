import { fastLinks, type Rates } from '../support/bench-lab.ts'

/** A network and the rollout on it. The first nodes are the holders, and the last nodes pull. */
export interface Part {
  readonly title: string
  readonly nodes: number
  readonly holders: number
  readonly pullers: number
  readonly imageMib: number
  readonly rates: Rates
  /** The rate of the link that the image must cross once. */
  readonly bottleneckMbit: number
  /**
   * - `uplink`: all nodes share the link to the registry.
   * - `nodes`: each node's own link, while the registry is unlimited.
   * - `disks`: each node's disk. It is a model, in which every spooled byte suspends containerd and a spool never waits.
   * - `devices`: each node's block device, which the kernel throttles. Unpacking writes the image a second time.
   * - `wan`: the pullers form zone b, and share one link to zone a and the registry.
   * - `satellite`: the link between the holder and the puller has a long round trip, and the registry is unreachable.
   */
  readonly bottleneck: 'uplink' | 'nodes' | 'disks' | 'devices' | 'wan' | 'satellite'
  /** With `devices`, the unwritten data that each node's page cache may hold. */
  readonly cacheMib?: number
}

export const satelliteRoundTripMs = 600
const unlimited = Number.POSITIVE_INFINITY

function rollout(nodes: number, linkMbit: number, upstreamMbit: number, imageMib: number): [string, Part] {
  const links = linkMbit === unlimited ? 'unlimited links' : `links of ${linkMbit} Mbit/s`
  const title = `${nodes} nodes with ${links} pull ${imageMib} MiB from a registry behind ${upstreamMbit} Mbit/s`
  const rates = { linkMbit, upstreamMbit }
  return [
    `${nodes}-nodes-${upstreamMbit}mbit`,
    {
      title,
      nodes,
      holders: 0,
      pullers: nodes,
      imageMib,
      rates,
      bottleneck: 'uplink',
      bottleneckMbit: upstreamMbit,
    },
  ]
}

function devices(cacheMib: number): [string, Part] {
  return [
    `devices-${cacheMib}mib-cache`,
    {
      title: `4 nodes with block devices of 5 MB/s and a write cache of ${cacheMib} MiB pull 60 MiB`,
      nodes: 4,
      holders: 0,
      pullers: 4,
      imageMib: 60,
      rates: fastLinks,
      bottleneck: 'devices',
      bottleneckMbit: 40,
      cacheMib,
    },
  ]
}

/** One copy takes 25 s on a node's link. */
function nodeLinks(pullers: number, holders: number, linkMbit: number): [string, Part] {
  const imageMib = 3 * linkMbit
  return [
    `links-${pullers}-nodes-${holders}-holders`,
    {
      title: `${pullers} nodes with links of ${linkMbit} Mbit/s pull ${imageMib} MiB; holders: ${holders}`,
      nodes: pullers + holders,
      holders,
      pullers,
      imageMib,
      rates: { linkMbit, upstreamMbit: unlimited },
      bottleneck: 'nodes',
      bottleneckMbit: linkMbit,
    },
  ]
}

function remoteSite(bottleneckMbit: number, holders: number): [string, Part] {
  const title = `3 nodes pull 16 MiB over a WAN link of ${bottleneckMbit} Mbit/s; central holders: ${holders} of 4`
  return [
    `site-${bottleneckMbit}mbit-${holders}-holders`,
    {
      title,
      nodes: 7,
      holders,
      pullers: 3,
      imageMib: 16,
      rates: fastLinks,
      bottleneck: 'wan',
      bottleneckMbit,
    },
  ]
}

export const parts: Readonly<Record<string, Part>> = {
  ...Object.fromEntries([
    rollout(8, 200, 100, 200),
    rollout(6, unlimited, 10, 40),
    rollout(6, unlimited, 4, 12),
    rollout(8, 20, 10, 20),
    rollout(24, unlimited, 20, 40),
    nodeLinks(3, 0, 100),
    nodeLinks(6, 0, 50),
    nodeLinks(12, 0, 20),
    nodeLinks(4, 1, 20),
    nodeLinks(4, 3, 20),
    ...[16, 96].map(devices),
    ...[6, 30].flatMap((mbit) => [0, 1, 4].map((holders) => remoteSite(mbit, holders))),
  ]),
  'slow-disks': {
    title: '4 nodes with disks of 2 MB/s pull 30 MiB',
    nodes: 4,
    holders: 0,
    pullers: 4,
    imageMib: 30,
    rates: fastLinks,
    bottleneck: 'disks',
    bottleneckMbit: 16,
  },
  satellite: {
    title: `8 MiB from one holder behind 20 Mbit/s and a round trip of ${satelliteRoundTripMs} ms, without a registry`,
    nodes: 2,
    holders: 1,
    pullers: 1,
    imageMib: 8,
    rates: fastLinks,
    bottleneck: 'satellite',
    bottleneckMbit: 20,
  },
}
