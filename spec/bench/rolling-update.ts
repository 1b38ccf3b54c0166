import { createReadStream, globSync, lstatSync } from 'node:fs'
import { cpus, loadavg } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { workloadKinds } from '../../lib/base/core/pods.ts'
import { parseDurationMs } from '../../lib/base/core/units.ts'
import {
  isServing,
  privateHost,
  publicNodeImage,
  type RolloutCluster,
  startRolloutCluster,
  type WorkloadKind,
} from '../integration/kubernetes/rolling-updates.ts'
import { sleepingImage } from '../support/kube/images.ts'
import { findKubernetes } from '../support/kube/programs.ts'
import { buildImage, type LayerSpec } from '../support/oci-image.ts'
import { projectDir } from '../support/project.ts'
import type { TarFile } from '../support/tar.ts'
import type { Benchmark } from './benchmark.ts'
import { builds } from './support/builds.ts'

const modes = ['prefetch', 'Starling', 'no mirror'] as const
type Mode = (typeof modes)[number] | 'baseline prefetch'
/** Runs only prefetching, with the installer's kept copies and pods that are ready after 15 s, also with `STARLING_BASELINE`. */
const shortPart = 'second-pull'

const layerCount = 6
/** These files compress to about 100 MiB. */
const fileBytes = 330 * 2 ** 20
const repository = `${privateHost}/team/app`
const probePort = 8099
/** Like a database, it writes to its disk before it responds. */
const probeServer = `const fs = require('fs'), file = fs.openSync('/log', 'w')
  require('http').createServer((_, out) => { fs.writeSync(file, Buffer.alloc(4096), 0, 4096, 0); fs.fdatasyncSync(file); out.end() }).listen(${probePort})`

const seconds = (ms: number) => (ms / 1000).toFixed(ms < 1000 ? 2 : 1)

/** The files of this checkout's dependencies and of the system, in layers of equal size. */
function realLayers(totalBytes: number): LayerSpec[] {
  const layers: TarFile[][] = Array.from({ length: layerCount }, () => [])
  let addedBytes = 0
  for (const cwd of [join(projectDir, 'node_modules'), '/usr/bin', '/usr/lib'])
    for (const name of addedBytes < totalBytes ? globSync('**', { cwd }).sort() : []) {
      const path = join(cwd, name)
      const stats = lstatSync(path)
      if (!stats.isFile() || stats.size > totalBytes / layerCount) continue
      const file = { name: `app/${name}`, sizeBytes: stats.size, bytes: () => createReadStream(path) }
      layers[Math.floor((addedBytes * layerCount) / totalBytes)]?.push(file)
      addedBytes += stats.size
    }
  return layers.map((files) => ({ sizeBytes: 0, gzip: true, files }))
}

/** Times requests to the pods on all nodes, until the result is called. */
function probeLatency({ cluster }: RolloutCluster): () => Promise<number[]> {
  const timesMs: number[] = []
  let isOver = false
  const probes = cluster.machines.map(async ({ address }) => {
    for (; !isOver; await delay(100)) {
      const startedMs = performance.now()
      await (await fetch(`http://${address}:${probePort}/`)).arrayBuffer()
      timesMs.push(performance.now() - startedMs)
    }
  })
  return async () => {
    isOver = true
    await Promise.all(probes)
    return timesMs.sort((a, b) => a - b)
  }
}

/** The durations that the kubelets report for their pulls of an image, oldest first. */
async function pullsMs({ cluster }: RolloutCluster, name: string, image: string): Promise<number[]> {
  type Event = { message: string; firstTimestamp: string; involvedObject: { name: string } }
  const { items } = await cluster.control.get<{ items: Event[] }>(
    'namespaces/default/events?fieldSelector=reason=Pulled',
  )
  return items
    .filter(
      ({ message, involvedObject }) =>
        involvedObject.name.startsWith(`${name}-`) && message.includes(`"${image}" in `),
    )
    .sort((a, b) => a.firstTimestamp.localeCompare(b.firstTimestamp))
    .map(({ message }) => parseDurationMs(/" in (\S+)/.exec(message)?.[1] ?? '') ?? Number.NaN)
}

async function update(
  lab: RolloutCluster,
  name: string,
  kind: WorkloadKind,
  mode: Mode,
  readySeconds: number,
) {
  const [before, after] = [`${repository}:1`, `${repository}:2`]
  const startupProbe = {
    exec: { command: ['/sleep', '0'] },
    initialDelaySeconds: readySeconds,
    periodSeconds: 1,
    timeoutSeconds: 10,
  }
  const unused = async () => (mode.endsWith('prefetch') ? await lab.released('unused') : 0)
  await lab.deploy(kind, name, { containers: [{ name: 'app', image: before }] })
  await lab.rolledOut(kind, name)
  const [unusedBefore, load, latencies] = [await unused(), loadavg()[0] ?? 0, probeLatency(lab)]
  /** For each node, the last time with its old pod and the first with its new one. */
  const [downMs, upMs] = [new Map<string, number>(), new Map<string, number>()]
  const startedMs = performance.now()
  await lab.deploy(kind, name, {
    containers: [{ name: 'app', image: after, ...(readySeconds > 0 && { startupProbe }) }],
  })
  for (; upMs.size < 3; await delay(200)) {
    if (performance.now() - startedMs > 600_000) throw new Error(`the update of ${name} is stuck`)
    for (const { spec } of (await lab.podsOf(name)).filter(isServing)) {
      const node = spec.nodeName ?? ''
      if (spec.containers[0]?.image === before) downMs.set(node, performance.now())
      else if (!upMs.has(node)) upMs.set(node, performance.now())
    }
  }
  const rolloutMs = performance.now() - startedMs
  const timesMs = await latencies()
  const result = {
    kind,
    mode,
    readySeconds,
    rolloutMs,
    load,
    pullsMs: await pullsMs(lab, name, after),
    downtimesMs: [...upMs].map(([node, atMs]) => atMs - (downMs.get(node) ?? startedMs)),
    latenciesMs: [0.5, 0.99].map((share) => timesMs[Math.floor(share * timesMs.length)] ?? Number.NaN),
    unused: (await unused()) - unusedBefore,
  }
  await lab.remove(kind, name)
  return result
}

type Result = Awaited<ReturnType<typeof update>>

function missesOf(results: readonly Result[]): string[] {
  return results.flatMap(({ kind, mode, readySeconds, pullsMs, rolloutMs }) => {
    const other = (wanted: Mode) =>
      results.filter((one) => one.kind === kind && one.mode === wanted && one.readySeconds === readySeconds)
    if (mode !== 'prefetch') return []
    if (readySeconds > 0) {
      const ordinaryMs = Math.min(...other('no mirror').flatMap((one) => one.pullsMs))
      const limitMs = Math.min((pullsMs[0] ?? 0) / 5, ordinaryMs / 10)
      const isMet = pullsMs.length === 3 && pullsMs.slice(1).every((ms) => ms < limitMs)
      return isMet ? [] : `${kind}: a later pull took over ${seconds(limitMs)} s`
    }
    const limitMs =
      (1.1 * other('Starling').reduce((sum, one) => sum + one.rolloutMs, 0)) / other('Starling').length
    return rolloutMs <= limitMs ? [] : `${kind}: the rollout took over ${seconds(limitMs)} s`
  })
}

export const rollingUpdate: Benchmark = {
  name: 'rolling-update',
  title: 'Rolling updates on three nodes with real kubelets',
  parts: [...workloadKinds, shortPart],
  async run(log, { quick, parts, rounds = 1 }) {
    const programs = await findKubernetes()
    if ('missing' in programs) return { columns: ['skipped'], rows: [[programs.missing]] }
    await using undo = new AsyncDisposableStack()
    const base = await sleepingImage('rolling-update')
    const layers = realLayers(quick ? fileBytes / 10 : fileBytes)
    const image = await buildImage({ seed: 'update', base, layers, entrypoint: ['/sleep', 'infinity'] })
    log('starting the cluster')
    const lab = await startRolloutCluster(programs, undo)
    await lab.registry.store('team/app', '1', base)
    await lab.registry.store('team/app', '2', image)
    const probe = { name: 'probe', image: publicNodeImage, command: ['node', '-e', probeServer] }
    await lab.deploy('DaemonSet', 'probe', {
      containers: [
        {
          ...probe,
          startupProbe: { tcpSocket: { port: probePort }, periodSeconds: 1, failureThreshold: 60 },
        },
      ],
    })
    await lab.rolledOut('DaemonSet', 'probe')

    const results: Result[] = []
    const isShort = parts?.includes(shortPart) === true
    const named = workloadKinds.filter((kind) => parts?.includes(kind))
    const selected = named.length > 0 ? named : workloadKinds.slice(0, quick || isShort ? 1 : undefined)
    const kinds = Array.from({ length: rounds }, () => selected).flat()
    async function measure(kind: WorkloadKind, mode: Mode, readySeconds: number): Promise<void> {
      results.push(await update(lab, `app${results.length}`, kind, mode, readySeconds))
      log(JSON.stringify(results.at(-1)))
    }
    for (const kind of isShort ? kinds : [])
      for (const [name, bin] of await builds()) {
        // That deletes the kept copies of the last update.
        if (results.length > 0) await lab.shell('kubectl starling uninstall --yes')
        await lab.install(true, { keeps: true, plugin: join(bin, '../kubectl-starling') })
        await measure(kind, name === 'Baseline' ? 'baseline prefetch' : 'prefetch', 15)
        for (const { time, node, msg, outcome = '' } of await lab.logged(image.root.digest))
          log(`${time} ${node} ${msg} ${outcome}`)
      }
    for (const mode of isShort ? [] : modes) {
      await (mode === 'no mirror'
        ? lab.shell('kubectl starling uninstall --yes')
        : lab.install(mode === 'prefetch'))
      for (const readySeconds of { 'no mirror': [15], Starling: [0], prefetch: [15, 0] }[mode])
        for (const kind of kinds) await measure(kind, mode, readySeconds)
    }
    const sizeBytes = image.layers.slice(base.layers.length).reduce((sum, { size }) => sum + size, 0)
    const fileCount = layers.flatMap(({ files = [] }) => files).length
    return {
      columns: [
        'kind',
        'ready after (s)',
        'mode',
        'rollout (s)',
        'pull 1 (s)',
        'pull 2 (s)',
        'pull 3 (s)',
        'downtimes (s)',
        'unused',
        'median latency (ms)',
        'p99 latency (ms)',
        'load',
      ],
      rows: results
        .toSorted((a, b) => b.readySeconds - a.readySeconds || a.kind.localeCompare(b.kind))
        .map((one) => [
          one.kind,
          one.readySeconds,
          one.mode,
          seconds(one.rolloutMs),
          ...[0, 1, 2].map((index) => seconds(one.pullsMs[index] ?? Number.NaN)),
          one.downtimesMs.map(seconds).join(' '),
          one.unused,
          ...one.latenciesMs.map((ms) => ms.toFixed(1)),
          one.load.toFixed(1),
        ]),
      notes: [
        `All nodes share ${cpus().length} cores of ${cpus()[0]?.model}.`,
        `The update adds ${fileCount} files in ${layerCount} gzip layers of ${Math.round(sizeBytes / 2 ** 20)} MiB to a private image, and replaces one pod at a time.`,
        'The latency is that of another pod on each node, which writes 4 KiB to its disk for each request. The load is the average before the update.',
      ],
      misses: missesOf(results),
    }
  },
}
