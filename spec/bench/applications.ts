import { setTimeout as delay } from 'node:timers/promises'
import { holdersOf, type Lab, type LabNode, registry } from '../integration/containerd-lab.ts'
import { kubeletPull } from '../integration/cri-rollout.ts'
import { sentByUpstream } from '../integration/flights-lab.ts'
import { eventually } from '../support/eventually.ts'
import { type RealisticImage, realisticImage } from '../support/realistic-image.ts'
import type { Benchmark, Table } from './benchmark.ts'
import { mirrorCpuSeconds } from './pulls/round.ts'
import { mib, withLab } from './support/bench-lab.ts'
import { builds } from './support/builds.ts'
import { median, round } from './support/statistics.ts'

const rates = { linkMbit: 1000, upstreamMbit: 40 }
const firstNodes = 5
const newNodes = 2
/**
 * The kubelet pulls serially by default. `new-nodes` skips the slow start, and measures only the empty nodes. `kept` creates a
 * container after each pull, and compares this build without and with `keepUsed`.
 */
const parts = ['serial', 'parallel', 'new-nodes', 'kept'] as const
type Part = (typeof parts)[number]
/** The holders' background requests and announcements end before the new nodes start. */
const settleMs = 3000

interface Application {
  readonly target: string
  readonly image: RealisticImage
  /** The indexes of the nodes that run it first. */
  readonly nodes: readonly number[]
}

/** Twelve images on three bases, each on two or three nodes. */
async function buildApplications(seed: number): Promise<Application[]> {
  const bases = await Promise.all(
    [12, 20, 28].map((size) =>
      realisticImage({ seed: `${seed}/base-${size}`, layerCount: 4, sizeBytes: size * mib }),
    ),
  )
  const build = async (_: unknown, index: number) => {
    const spec = { seed: `${seed}/${index}`, layerCount: 7 + (index % 4), sizeBytes: (2 + (index % 5)) * mib }
    return {
      target: `team/app-${index}:1`,
      image: await realisticImage({ ...spec, base: bases[index % bases.length] as RealisticImage }),
      nodes: [0, 2, 3].slice(0, 2 + (index % 2)).map((step) => (index + step) % firstNodes),
    }
  }
  return Promise.all(Array.from({ length: 12 }, build))
}

/** Runs each node's pulls, and measures until the last one has ended. */
async function measure(lab: Lab, part: Part, plan: readonly (readonly [LabNode, readonly Application[]])[]) {
  lab.upstream.forget()
  const [startedMs, cpuBefore] = [performance.now(), mirrorCpuSeconds(lab)]
  await Promise.all(
    plan.map(async ([node, own]) => {
      const pull = async ({ target }: Application) => {
        await kubeletPull(node, `${registry}/${target}`)
        if (part === 'kept')
          await node.containerd.ctr(
            'containers',
            'create',
            `${registry}/${target}`,
            target.replace(/\W/g, '-'),
            '/none',
          )
      }
      if (part === 'parallel') await Promise.all(own.map(pull))
      else for (const application of own) await pull(application)
    }),
  )
  return {
    seconds: (performance.now() - startedMs) / 1000,
    cpuSeconds: mirrorCpuSeconds(lab) - cpuBefore,
    registryBytes: sentByUpstream(lab),
    registryBlobs: lab.upstream
      .requests()
      .filter(({ method, path }) => method === 'GET' && path.includes('/blobs/')).length,
  }
}

async function runRound(lab: Lab, part: Part, all: readonly Application[]) {
  const empty = lab.nodes.slice(firstNodes)
  await Promise.all(empty.map(({ starling }) => starling.stop()))
  for (const { target, image } of all) await lab.push(target, image)
  if (part === 'new-nodes') lab.proxy.setRate(Number.POSITIVE_INFINITY)
  const running = lab.nodes.slice(0, firstNodes)
  const start = await measure(
    lab,
    part,
    running.map((node, index) => [node, all.filter(({ nodes }) => nodes.includes(index))]),
  )
  lab.proxy.setRate(rates.upstreamMbit * 125_000)
  await delay(settleMs)
  await Promise.all(empty.map(({ starling }) => starling.start()))
  await lab.cluster.waitWhole()
  for (const { starling } of empty)
    for (const { target, nodes } of all)
      await eventually(
        async () => {
          const holders = await holdersOf(starling, `${registry}/${target}`)
          return nodes.every((index) => holders.includes(lab.node(index).starling.name))
        },
        { timeoutMs: 40_000, what: `${starling.name} knows the holders of ${target}` },
      )
  const joined = await measure(
    lab,
    part,
    empty.map((node, index) => [node, all.slice(4 * index, 4 * index + 8)]),
  )
  const sizes = new Map(all.flatMap(({ image }) => image.pulled.map(({ digest, size }) => [digest, size])))
  const sizeBytes = sizes.values().reduce((sum, size) => sum + size)
  return {
    ...(part !== 'new-nodes' && {
      'start (s)': start.seconds,
      'start ÷ link time': (start.seconds * rates.upstreamMbit * 125_000) / sizeBytes,
      'registry copies': start.registryBytes / sizeBytes,
    }),
    'new nodes (s)': joined.seconds,
    'mirrors (CPU s)': joined.cpuSeconds,
    'blobs from the registry': joined.registryBlobs,
  }
}

export const applications: Benchmark = {
  name: 'applications',
  title:
    'Twelve private images on three common bases start on five nodes, and two empty nodes then pull eight each',
  parts,
  async run(log, options) {
    const tables: Table[] = []
    for (const part of parts.filter((name) => options.parts?.includes(name) ?? true)) {
      const results = new Map<string, Record<string, number>[]>()
      for (let seed = 0; seed < (options.rounds ?? (options.quick ? 1 : 5)); seed++) {
        const all = await buildApplications(seed)
        const built = await builds()
        const variants =
          part === 'kept' ? built.slice(-1).flatMap((own) => [own, ['keepUsed', own[1]] as const]) : built
        for (const [name, bin] of variants) {
          const configure = (config: object) => ({
            ...config,
            ...(name === 'keepUsed' && { keepUsed: { enabled: true } }),
          })
          const setup = {
            nodes: firstNodes + newNodes,
            rates,
            bin,
            configure,
            registryKind: 'token',
          } as const
          const result = await withLab(setup, (lab) => runRound(lab, part, all))
          log(
            `${part}, ${name}: ${Object.entries(result)
              .map(([key, value]) => `${key} ${round(value)}`)
              .join(', ')}`,
          )
          results.set(name, [...(results.get(name) ?? []), result])
        }
      }
      const figures = Object.keys(results.get('Starling')?.[0] ?? {})
      const rows = [...results].flatMap(([name, rounds]) => {
        const values = figures.map((figure) => rounds.map((result) => result[figure] ?? 0))
        return [
          [name, 'median', ...values.map((all) => round(median(all)))],
          [name, 'worst', ...values.map((all) => round(Math.max(...all)))],
        ]
      })
      const notes = [
        'Each round has a new cluster. The nodes use private: credentials and resolveTags: current, so a baseline must be 0.8.0 or later.',
      ]
      tables.push({ part, columns: ['build', 'round', ...figures], rows, notes })
    }
    return tables
  },
}
