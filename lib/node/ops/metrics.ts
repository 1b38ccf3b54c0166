import { Counter, Gauge, Histogram, Registry } from 'prom-client'
import type { RequestReport } from '../../base/core/lookup.ts'
import type { Logger, MetricName, Metrics } from '../../base/core/ports.ts'
import { EventLoopDelay } from './event-loop-delay.ts'
import { type MetricSpec, metricTable } from './metric-table.ts'
import { registerProcessMetrics } from './process-metrics.ts'
import { createSpegelMetrics, type SpegelMetrics } from './spegel-metrics.ts'
import { createTrafficMetrics, type TrafficMetrics } from './traffic-metrics.ts'

type LabelValues = Readonly<Record<string, string>>

/** Maximum label combinations per metric. Further ones are recorded under `other`. */
const maxSeries = 500

export interface MetricsOptions {
  /** Receives one error for each misused metric. */
  readonly log?: Logger
  /** Throws on misuse instead of logging. Intended for tests. */
  readonly strict?: boolean
  /** Enables the Spegel-compatible metrics. The function returns the Unix time in milliseconds. */
  readonly spegel?: (() => number) | undefined
  readonly table?: Readonly<Record<string, MetricSpec>>
}

/** Records a node's metrics and renders them in Prometheus text format 0.0.4. */
export interface NodeMetrics {
  readonly metrics: Metrics
  /** The Spegel-compatible metrics, or undefined if they are disabled. */
  readonly spegel: SpegelMetrics | undefined
  /** Records a finished registry API request. */
  requested(report: RequestReport): void
  readonly moved: TrafficMetrics['moved']
  text(): Promise<string>
}

interface MetricEntry {
  readonly spec: MetricSpec
  readonly series: Set<string>
  record(value: number, labels: LabelValues): void
}

function createEntry(name: string, spec: MetricSpec, registry: Registry): MetricEntry {
  const base = { name, help: spec.help, labelNames: [...spec.labels], registers: [registry] }
  const series = new Set<string>()
  if (spec.type === 'counter') {
    const counter = new Counter(base)
    return { spec, series, record: (value, labels) => counter.inc(labels, value) }
  }
  if (spec.type === 'gauge') {
    const gauge = new Gauge(base)
    const record: MetricEntry['record'] = (value, labels) => {
      // A join in a query needs exactly one series, also after the node has learned its zone.
      if (name === 'starling_node_info') gauge.reset()
      gauge.set(labels, value)
    }
    return { spec, series, record }
  }
  const histogram = new Histogram({ ...base, buckets: [...(spec.buckets ?? [])] })
  return { spec, series, record: (value, labels) => histogram.observe(labels, value) }
}

export function createMetrics(options: MetricsOptions = {}): NodeMetrics {
  const registry = new Registry()
  const entries = new Map<string, MetricEntry>()
  const warned = new Set<string>()
  for (const [name, spec] of Object.entries(options.table ?? metricTable)) {
    entries.set(name, createEntry(name, spec, registry))
  }
  registerProcessMetrics(registry)

  function misuse(name: string, problem: string): void {
    if (options.strict === true) throw new Error(`metric ${name}: ${problem}`)
    if (warned.has(name) || warned.size > maxSeries) return
    warned.add(name)
    options.log?.error({ metric: name, problem }, 'dropped an invalid metric update')
  }

  function record(name: MetricName, type: MetricSpec['type'], value: number, labels: LabelValues): void {
    const entry = entries.get(name)
    const problem =
      entry === undefined ? 'it is not in the table' : problemOf(entry.spec, type, value, labels)
    if (entry === undefined || problem !== undefined) misuse(name, problem ?? '')
    else entry.record(value, bounded(entry, labels))
  }

  const metrics: Metrics = {
    count: (name, labels = {}, amount = 1) => record(name, 'counter', amount, labels),
    observe: (name, value, labels = {}) => record(name, 'histogram', value, labels),
    set: (name, value, labels = {}) => record(name, 'gauge', value, labels),
  }
  const eventLoopDelay = entries.has('starling_event_loop_delay_seconds') ? new EventLoopDelay() : undefined
  const spegel =
    options.spegel === undefined ? undefined : createSpegelMetrics(metrics, registry, options.spegel)
  const traffic = entries.has('starling_pulled_total') ? createTrafficMetrics(metrics) : undefined
  return {
    metrics: spegel?.metrics ?? metrics,
    spegel,
    requested(report) {
      traffic?.requested(report)
      spegel?.requested(report)
    },
    moved: (kind, bytes) => traffic?.moved(kind, bytes),
    text() {
      eventLoopDelay?.report(metrics)
      return registry.metrics()
    },
  }
}

function problemOf(
  spec: MetricSpec,
  type: MetricSpec['type'],
  value: number,
  labels: LabelValues,
): string | undefined {
  if (spec.type !== type) return `it is a ${spec.type}, not a ${type}`
  const names = Object.keys(labels)
  if (names.length !== spec.labels.length || names.some((label) => !spec.labels.includes(label))) {
    return `its labels are (${spec.labels}), not (${names})`
  }
  return Number.isFinite(value) && (type !== 'counter' || value >= 0)
    ? undefined
    : `${value} cannot be recorded`
}

/** Replaces new label values with `other` at the series limit, so that peer-supplied names cannot exhaust memory. */
function bounded(entry: MetricEntry, labels: LabelValues): LabelValues {
  if (entry.spec.labels.length === 0) return labels
  const key = JSON.stringify(entry.spec.labels.map((label) => labels[label]))
  if (entry.series.has(key)) return labels
  if (entry.series.size < maxSeries) {
    entry.series.add(key)
    return labels
  }
  return Object.fromEntries(entry.spec.labels.map((label) => [label, 'other']))
}
