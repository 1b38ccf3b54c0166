// An autoscaler adds one node, for which two DaemonSets and two Deployments are waiting.

import { elapse } from '../support/elapse.ts'
import {
  findScaleOutPrograms,
  type LayoutName,
  openScaleOutLab,
  type ScaleOutLab,
} from '../support/scale-out/lab.ts'
import { addNode, type StarlingStart, startupTaint } from '../support/scale-out/new-node.ts'
import type { Benchmark, BenchmarkOptions, Table } from './benchmark.ts'
import { median, round } from './support/statistics.ts'

const layoutNames = ['eks', 'k3s'] as const satisfies readonly LayoutName[]
const conditions = ['slow', 'unlimited', 'outage', 'late-proxy'] as const
type Condition = (typeof conditions)[number]

/** In the order of their installation. Only a boot entry starts a node in an outage, and only Starling needs kube-proxy here. */
const setups = {
  none: { flags: undefined, conditions: ['slow', 'unlimited'] },
  defaults: { flags: '', conditions: ['slow', 'unlimited', 'late-proxy'] },
  taint: { flags: '--set startupTaint=true', conditions: ['slow', 'unlimited'] },
  boot: { flags: '--set startupTaint=false,bootEntry=true', conditions },
} as const satisfies Record<string, { flags: string | undefined; conditions: readonly Condition[] }>
type Setup = keyof typeof setups
const setupNames = Object.keys(setups) as Setup[]

const proxyDelayMs = 13_000

interface Case {
  readonly setup: Setup
  readonly condition: Condition
}

interface Sample extends Partial<StarlingStart> {
  readonly afterMs: number
  readonly registryBytes: number
}

/** The medians of a case. */
interface Result extends Case {
  readonly runS: number
  readonly registryMiB: number
  readonly peersPercent: number
  readonly hostsS: number
  readonly joinS: number
}

/** All names of a list, unless the parts select some. */
function selected<Name extends string>(
  names: readonly Name[],
  parts: readonly string[] = [],
): readonly Name[] {
  const chosen = names.filter((name) => parts.includes(name))
  return chosen.length > 0 ? chosen : names
}

async function sample(lab: ScaleOutLab, { setup, condition }: Case, bootConfig?: string): Promise<Sample> {
  await lab.setRegistries(condition === 'late-proxy' ? 'slow' : condition)
  await using node = await addNode(lab, {
    bootConfig,
    taints: setup === 'taint' ? [startupTaint] : [],
    startsProxy:
      condition === 'late-proxy' ? () => elapse(proxyDelayMs, 'the delay of kube-proxy') : undefined,
  })
  const afterMs = await node.workloadsRun()
  const start = setup === 'none' ? {} : await node.starlingRuns()
  // The Node.js image may arrive after the workloads have started.
  return { afterMs, registryBytes: node.registryBytes(), ...start }
}

function resultOf(lab: ScaleOutLab, one: Case, samples: readonly Sample[]): Result {
  const medianOf = (key: keyof Sample) => median(samples.flatMap((found) => found[key] ?? []))
  const neededBytes = lab.workloadBytes + (one.setup === 'none' ? 0 : lab.nodeImageBytes)
  return {
    ...one,
    runS: round(medianOf('afterMs') / 1000, 1),
    registryMiB: round(medianOf('registryBytes') / 2 ** 20, 1),
    peersPercent: Math.max(0, round(100 - (100 * medianOf('registryBytes')) / neededBytes, 0)),
    hostsS: round(medianOf('hostsMs') / 1000, 1),
    joinS: round(medianOf('joinMs') / 1000, 1),
  }
}

async function measure(
  lab: ScaleOutLab,
  cases: readonly Case[],
  rounds: number,
  log: (line: string) => void,
) {
  const results: Result[] = []
  let isInstalled = false
  for (const [setup, own] of Map.groupBy(cases, (one) => one.setup)) {
    const { flags } = setups[setup]
    await lab.setRegistries('unlimited')
    if (flags !== undefined) {
      // Nodes that discard layers can share only the images that they pull beside Starling.
      if (!isInstalled) await lab.undeploy()
      await lab.install(flags)
      isInstalled = true
    }
    await lab.deploy()
    const bootConfig =
      setup === 'boot' ? await lab.shell('kubectl starling boot-config --private-images') : undefined
    if (isInstalled) await lab.untilProtected()
    for (const one of own) {
      const samples: Sample[] = []
      while (samples.length < rounds) {
        samples.push(await sample(lab, one, bootConfig))
        log(`${setup}, ${one.condition}: ${JSON.stringify(samples.at(-1))}`)
      }
      results.push(resultOf(lab, one, samples))
    }
  }
  return results
}

/** A target whose cases were not selected compares NaN, and is not missed. */
function missesOf(results: readonly Result[]): string[] {
  const figure = (setup: Setup, condition: Condition, key: 'runS' | 'peersPercent' | 'hostsS' = 'runS') =>
    results.find((one) => one.setup === setup && one.condition === condition)?.[key] ?? Number.NaN
  return [
    figure('boot', 'slow', 'peersPercent') < 95 && 'with a boot entry, 95 % of the bytes come from peers',
    figure('boot', 'slow') > figure('none', 'slow') / 3 &&
      'with a boot entry and a slow registry, the pods run in a third of the time without Starling',
    figure('boot', 'unlimited') > figure('none', 'unlimited') + 2 &&
      'with a boot entry and an unlimited registry, the pods run at most 2 s later than without Starling',
    figure('boot', 'outage') > 45 && 'in an outage, all pods run within 45 s',
    figure('defaults', 'slow', 'hostsS') > 2 &&
      "hosts.toml exists within 2 s of the pull of Starling's image",
  ].filter((miss) => miss !== false)
}

function tableOf(part: string, results: readonly Result[], { quick }: BenchmarkOptions): Table {
  const cell = (value: number) => (Number.isNaN(value) ? '-' : value)
  return {
    part,
    columns: [
      'setup',
      'condition',
      'all pods run (s)',
      'from the registry (MiB)',
      'from peers (%)',
      'hosts.toml (s)',
      'join (s)',
    ],
    rows: results.map(({ setup, condition, runS, registryMiB, peersPercent, hostsS, joinS }) => [
      setup,
      condition,
      ...[runS, registryMiB, peersPercent, hostsS, joinS].map(cell),
    ]),
    notes: [
      "Medians. The pods' time begins when the Node registers, and that of hosts.toml when Starling's image is unpacked. The join counts from the later of hosts.toml and kube-proxy's rules.",
      `slow: the registries share 100 Mbit/s. late-proxy: the same, and kube-proxy starts after ${proxyDelayMs / 1000} s instead of before the kubelet.`,
    ],
    misses: quick ? [] : missesOf(results),
  }
}

export const newNodes: Benchmark = {
  name: 'new-nodes',
  title:
    'A new node starts its pods, with real kubelets. Parts select layouts, setups and conditions independently',
  parts: [...layoutNames, ...setupNames, ...conditions],
  async run(log, options) {
    const { parts, quick, rounds = quick ? 1 : 3 } = options
    const programs = await findScaleOutPrograms()
    if ('missing' in programs) throw new Error(programs.missing)
    const cases = selected(setupNames, parts).flatMap((setup) =>
      selected(conditions, parts).flatMap((condition) =>
        setups[setup].conditions.some((one) => one === condition) ? { setup, condition } : [],
      ),
    )
    if (cases.length === 0) throw new Error('none of the selected setups is measured under these conditions')
    const tables: Table[] = []
    for (const layout of selected(layoutNames, parts)) {
      const scale = quick ? 0.1 : 1
      await using lab = await openScaleOutLab(programs, { layout, newNodes: cases.length * rounds, scale })
      log(`the cluster with the layout of ${layout} is ready`)
      tables.push(tableOf(layout, await measure(lab, cases, rounds, log), options))
    }
    return tables
  },
}
