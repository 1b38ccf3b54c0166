// A node of a CI cluster, whose only peer has no space for copies.

import { setTimeout as delay } from 'node:timers/promises'
import { ContainerdClient } from '../../../lib/adapters/stores/containerd/client.ts'
import type { EnvelopeMessage } from '../../../lib/adapters/stores/containerd/protocol.ts'
import type { KeepUsedDocument } from '../../../lib/base/config/keep-section.ts'
import { defaultCopyLimit, highestCopyLimit, keptNamespace } from '../../../lib/base/core/kept-image.ts'
import { type Lab, type LabNode, registry } from '../../integration/containerd-lab.ts'
import { kubeletPull } from '../../integration/cri-rollout.ts'
import { startKeepLab } from '../../integration/keep-lab.ts'
import { builtBin } from '../../support/built.ts'
import { createContainer } from '../../support/containers.ts'
import { openCri } from '../../support/cri/client.ts'
import { eventually } from '../../support/eventually.ts'
import { installedSettings, managedHosts } from '../../support/installed.ts'
import type { Table } from '../benchmark.ts'
import { mib } from '../support/bench-lab.ts'
import { cpuSeconds, residentBytes } from '../support/process-usage.ts'
import { median, round } from '../support/statistics.ts'
import { base, ciBuild, tinyLayers, writeHistory } from './history.ts'

const limits = { memoryMib: 200, cpuPercent: 5, firstCopySeconds: 10 }
/** A node returns the memory of a burst within a minute. */
const settleMs = 90_000
const sampleMs = 60_000
const startTimeoutMs = 300_000
const jobs = { concurrent: 4, forMs: 120_000, removedAfterMs: 40_000, firstIndex: 1_000_000 }

/** Starts both nodes, after `prepare` has written the copies of the first. */
async function startCiLab(
  undo: AsyncDisposableStack,
  bin: string,
  keepUsed: KeepUsedDocument,
  prepare: (node: LabNode) => Promise<void>,
): Promise<Lab> {
  const lab = await startKeepLab(undo, {
    nodes: 2,
    started: 0,
    diskBytes: 100 * 2 ** 30,
    bin,
    mirrors: [registry],
    registryKind: 'token',
    snapshotter: 'overlayfs',
    configure: (config, { index }) => ({
      ...config,
      ...installedSettings,
      ...managedHosts,
      keepUsed: { enabled: true, ...(index === 1 ? { budget: '1KiB' } : keepUsed) },
    }),
  })
  await prepare(lab.node(0))
  await lab.push('team/base:1', base)
  await kubeletPull(lab.node(0), `${registry}/team/base:1`)
  await Promise.all(lab.cluster.nodes.map((node) => node.start(startTimeoutMs)))
  return lab
}

async function measureRest({ starling }: LabNode, count: number) {
  const pid = starling.pid ?? 0
  const hasAll = async () => ((await starling.metric('starling_kept_copies')) ?? 0) >= count
  await eventually(hasAll, { timeoutMs: startTimeoutMs, intervalMs: 2000 })
  await delay(settleMs)
  const before = cpuSeconds(pid)
  await delay(sampleMs)
  return {
    memoryMib: round(residentBytes(pid, 'RssAnon') / mib),
    cpuPercent: round((100_000 * (cpuSeconds(pid) - before)) / sampleMs, 1),
  }
}

/** Pulls and runs new images without a pause. `copySeconds` is the time from an image's container to its copy, or Infinity. */
async function runJobs(lab: Lab) {
  const node = lab.node(0)
  using client = new ContainerdClient(node.containerd.socket)
  using cri = openCri(node.containerd.socket, startTimeoutMs)
  const keptMs = new Map<string, number>()
  client.subscribe([keptNamespace], ['/images/create']).on('data', (event: EnvelopeMessage) => {
    keptMs.getOrInsert(client.decodeEvent(event)?.name?.split('@')[1] ?? '', performance.now())
  })
  const started: { digest: string; atMs: number; pullSeconds: number }[] = []
  const removals: Promise<unknown>[] = []
  const untilMs = performance.now() + jobs.forMs
  let index = jobs.firstIndex
  async function runJob(): Promise<void> {
    const { repository, tag, image, name } = await ciBuild(index++, [...tinyLayers(2), { sizeBytes: mib }])
    await lab.push(`${repository}:${tag}`, image)
    const pulledFromMs = performance.now()
    await kubeletPull(node, name)
    const pullSeconds = (performance.now() - pulledFromMs) / 1000
    await createContainer(node.containerd, name, tag)
    started.push({ digest: image.root.digest, atMs: performance.now(), pullSeconds })
    const ended = delay(jobs.removedAfterMs).then(() => node.containerd.ctr('containers', 'rm', tag))
    removals.push(ended.then(() => cri.removeImage(name)))
  }
  const runner = async () => {
    while (performance.now() < untilMs) await runJob()
  }
  await Promise.all(Array.from({ length: jobs.concurrent }, runner))
  await Promise.all(removals)
  return started.map(({ digest, atMs, pullSeconds }) => ({
    pullSeconds,
    copySeconds: ((keptMs.get(digest) ?? Infinity) - atMs) / 1000,
  }))
}

export async function ciNode(log: (line: string) => void, counts: readonly number[]): Promise<Table> {
  const [rows, misses]: [(string | number)[][], string[]] = [[], []]
  // The last release would first rewrite every copy, because its leases are shorter, so it is no baseline here.
  const bin = await builtBin()
  for (const count of counts) {
    await using undo = new AsyncDisposableStack()
    const keepUsed = count < defaultCopyLimit ? {} : { maxPerNode: highestCopyLimit }
    const lab = await startCiLab(undo, bin, keepUsed, ({ containerd }) =>
      writeHistory(containerd.socket, count),
    )
    const rest = await measureRest(lab.node(0), count)
    const done = await runJobs(lab)
    const [copies, pulls] = [done.map((job) => job.copySeconds), done.map((job) => job.pullSeconds)]
    const kept = copies.filter(Number.isFinite)
    const figures = { ...rest, firstCopySeconds: Math.max(...copies) }
    const times = [kept, pulls].flatMap((all) => [median(all), Math.max(...all)]).map((one) => round(one, 1))
    rows.push([count, rest.memoryMib, rest.cpuPercent, done.length, done.length - kept.length, ...times])
    log(JSON.stringify(rows.at(-1)))
    for (const key of ['memoryMib', 'cpuPercent', 'firstCopySeconds'] as const)
      if (figures[key] > limits[key]) misses.push(`with ${count} copies, ${key} is ${round(figures[key], 1)}`)
  }
  return {
    part: 'ci',
    columns: [
      'copies',
      'anonymous memory at rest (MiB)',
      'CPU at rest (% of a core)',
      'jobs',
      'jobs without a copy',
      'first copy, median (s)',
      'first copy, slowest (s)',
      'pull, median (s)',
      'pull, slowest (s)',
    ],
    rows,
    notes: [
      `After the rest, ${jobs.concurrent} runners pull and run new images for ${jobs.forMs / 1000} s. Each image is removed after ${jobs.removedAfterMs / 1000} s.`,
    ],
    misses,
  }
}
