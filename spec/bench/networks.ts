/**
 * Rollouts on a range of networks, through CRI and with default settings. There is no warm-up, so the first round after
 * the nodes start counts. If `STARLING_BASELINE` names the `bin/starling.js` of another build, that build is measured in
 * the same run. With `STARLING_KEEP_LOGS=1`, the nodes log at debug level, which costs CPU time, and their merged logs
 * are saved under `.tmp/networks`. `STARLING_CONGESTION_CONTROL` replaces the machine's TCP algorithm, for example with `cubic`.
 */
import { type Lab, waitHolders } from '../integration/containerd-lab.ts'
import { kubeletPull } from '../integration/cri-rollout.ts'
import { slowDownDisk } from '../robustness/slow-disk.ts'
import { addDistantLink } from '../support/cluster/distance.ts'
import type { NamespaceNetwork } from '../support/cluster/namespaces.ts'
import type { LogLine } from '../support/cluster/node-process.ts'
import { spoolsOf } from '../support/cluster/spools.ts'
import type { Benchmark, BenchmarkOptions, Table } from './benchmark.ts'
import { type BlockDevice, blockDevice } from './networks/block-device.ts'
import { saveLogs } from './networks/logs.ts'
import { type Part, parts, satelliteRoundTripMs } from './networks/parts.ts'
import { type Pushed, prepareImage, type Round, removeMirrors, runRound } from './pulls/round.ts'
import { mib, withLab } from './support/bench-lab.ts'
import { builds } from './support/builds.ts'
import { median, round } from './support/statistics.ts'

type Log = (line: string) => void

interface NetworkRound extends Round {
  /** The bytes that crossed the bottleneck, with protocol overhead, relative to the image's size. */
  readonly linkCopies: number
}

/** The method of one part's run. */
interface Run {
  readonly part: Part
  readonly rounds: number
  readonly sizeBytes: number
  readonly devices: readonly BlockDevice[]
  /** Reports progress, and marks that moment in the merged logs. */
  readonly log: Log
}

const layerCount = 14

/** Pushes a new image, and waits until every puller knows its holders. */
async function prepareRound(lab: Lab, { part, sizeBytes }: Run, index: number): Promise<Pushed> {
  const pushed = await prepareImage(lab, { seed: String(index), layerCount, sizeBytes })
  const holders = lab.nodes.slice(0, part.holders)
  await Promise.all(holders.map((holder) => kubeletPull(holder, pushed.name)))
  const names = holders.map(({ starling }) => starling.name)
  if (names.length > 0)
    for (const { starling } of lab.nodes.slice(-part.pullers)) await waitHolders(starling, pushed.name, names)
  return pushed
}

async function slowDownDisks(lab: Lab, { part, devices }: Run, repair: AsyncDisposableStack): Promise<void> {
  const { bottleneck, bottleneckMbit, cacheMib = 0 } = part
  for (const device of devices) repair.use(await device.limit(bottleneckMbit * 125_000, cacheMib * mib))
  if (bottleneck !== 'disks') return
  for (const node of lab.nodes)
    slowDownDisk(node, repair, () => (node.starling.running ? spoolsOf(node.starling) : []))
}

/** One round without the mirrors, which shows how much of the time is protocol overhead and unpacking. */
async function runControl(lab: Lab, run: Run): Promise<NetworkRound> {
  const { part, sizeBytes } = run
  await removeMirrors(lab)
  const pushed = await prepareImage(lab, { seed: 'control', layerCount, sizeBytes })
  await using repair = new AsyncDisposableStack()
  await slowDownDisks(lab, run, repair)
  const control = await runRound(lab, part, pushed)
  return { ...control, linkCopies: control.registryCopies }
}

/** Returns the rounds in which all pulls succeeded. */
async function runRounds(lab: Lab, network: NamespaceNetwork, run: Run): Promise<NetworkRound[]> {
  const { part, rounds, log } = run
  using satellite =
    part.bottleneck === 'satellite'
      ? await addDistantLink(network, satelliteRoundTripMs, part.bottleneckMbit)
      : undefined
  if (satellite !== undefined) lab.proxy.refuse(lab.node(1).starling.name)
  const uplink = () => lab.nodes.reduce((sum, { starling }) => sum + lab.proxy.bytesOf(starling.name), 0)
  const linkBytes = {
    uplink,
    nodes: uplink,
    disks: uplink,
    devices: uplink,
    wan: () => network.siteBytes(),
    satellite: () => satellite?.sentBytes() ?? 0,
  }[part.bottleneck]
  const results: NetworkRound[] = []
  for (let index = 1; index <= rounds; index++) {
    const pushed = await prepareRound(lab, run, index)
    await using repair = new AsyncDisposableStack()
    await slowDownDisks(lab, run, repair)
    const bytesBefore = linkBytes()
    log(`round ${index} starts`)
    try {
      const pulled = await runRound(lab, part, pushed)
      const result = { ...pulled, linkCopies: (linkBytes() - bytesBefore) / pushed.sizeBytes }
      const figures = Object.entries(result).map(([key, value]) => `${key} ${round(value)}`)
      log(`round ${index}: ${figures.join(', ')}`)
      results.push(result)
    } catch (error) {
      log(`round ${index} failed: ${String(error)}`)
    }
  }
  return results
}

function labOptions({ nodes, pullers, rates, bottleneck, bottleneckMbit }: Part) {
  if (bottleneck !== 'wan') return { nodes, rates }
  const remote = [...Array(nodes).keys()].slice(-pullers)
  const zoneOf = (index: number) => (remote.includes(index) ? 'b' : 'a')
  return { nodes, rates, zoneOf, site: { nodes: remote, rate: `${bottleneckMbit}mbit` } }
}

const worst = (values: readonly number[]) => Math.max(...values)

const figures: readonly [column: string, key: keyof NetworkRound, summarize: typeof worst][] = [
  ['Worst (s)', 'seconds', worst],
  ['Median (s)', 'seconds', median],
  ['Median registry copies', 'registryCopies', median],
  ['Most registry copies', 'registryCopies', worst],
  ['Most copies over the link', 'linkCopies', worst],
  ['Most CPU of all mirrors (s)', 'cpuSeconds', worst],
]

async function measure(name: string, part: Part, progress: Log, options: BenchmarkOptions): Promise<Table> {
  const { quick, rounds = quick ? 1 : 3, registryKind = 'open' } = options
  const sizeBytes = (part.imageMib * mib) / (quick ? 8 : 1)
  const limitSeconds = round(sizeBytes / (part.bottleneckMbit * 125_000), 1)
  const keepsLogs = process.env.STARLING_KEEP_LOGS === '1'
  const rows: Table['rows'][number][] = []
  const summarize = (name: string, tried: number, results: readonly NetworkRound[]) => {
    const cells = figures.map(([, key, of]) =>
      results.length === 0 ? '-' : round(of(results.map((result) => result[key]))),
    )
    rows.push([name, tried, tried - results.length, limitSeconds, ...cells])
  }
  for (const [build, bin] of await builds()) {
    const marks: LogLine[] = []
    const log = (line: string) => {
      marks.push({ time: new Date().toISOString(), level: 'info', machine: 'benchmark', msg: line })
      progress(`${name}, ${build}: ${line}`)
    }
    await using undo = new AsyncDisposableStack()
    const devices: BlockDevice[] = []
    while (part.bottleneck === 'devices' && devices.length < part.nodes)
      devices.push(undo.use(await blockDevice()))
    const run = { part, rounds, sizeBytes, devices, log }
    const setup = {
      ...labOptions(part),
      diskOf: (index: number) => devices[index]?.path,
      bin,
      registryKind,
      ...(keepsLogs && ({ logLevel: 'debug' } as const)),
    }
    await withLab(setup, async (lab, network) => {
      const congestionControl = process.env.STARLING_CONGESTION_CONTROL
      if (congestionControl !== undefined) {
        await network.setHostCongestionControl(congestionControl)
        await network.setNodeCongestionControl(congestionControl)
      }
      try {
        summarize(build, rounds, await runRounds(lab, network, run))
        const isRegistryFast = ['nodes', 'disks', 'devices'].includes(part.bottleneck)
        if (isRegistryFast && rows.length === 1) summarize('None', 1, [await runControl(lab, run)])
      } finally {
        if (keepsLogs) log(`logs are in ${await saveLogs(lab, `${name}-${build.toLowerCase()}`, marks)}`)
      }
    })
  }
  const columns = ['Mirror', 'Rounds', 'Failed', 'Link limit (s)', ...figures.map(([column]) => column)]
  return { part: `${part.title} (${registryKind} registry)`, columns, rows }
}

export const networks: Benchmark = {
  name: 'networks',
  title:
    'Time and copies of a rollout on slow uplinks and node links, at a remote site and over a satellite link',
  parts: Object.keys(parts),
  async run(log, options) {
    const tables: Table[] = []
    for (const name of options.parts ?? Object.keys(parts)) {
      const part = parts[name]
      if (part !== undefined) tables.push(await measure(name, part, log, options))
    }
    return tables
  },
}
