import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import { StarlingError } from '../../../lib/base/core/errors.ts'
import type { KubeObject } from '../../../lib/tools/cluster-installer/plan/objects.ts'
import { pausedLabel } from '../../../lib/tools/cluster-installer/plan/paused.ts'
import { type ChartValues, mergeValues } from '../../../lib/tools/cluster-installer/plan/values.ts'
import { fromYaml } from '../../../lib/tools/cluster-installer/yaml-text.ts'
import { agentWith, objectOf } from './fake-objects.ts'

export interface FakeRevision {
  readonly version: string
  readonly values: ChartValues
  /** The chart's values.yaml. */
  readonly defaults?: ChartValues
  /** Default: deployed. */
  readonly status?: string
  readonly description?: string | undefined
  readonly updated?: string
}

const optionOf = (args: readonly string[], name: string) =>
  args.find((arg) => arg.startsWith(`--${name}=`))?.slice(name.length + 3)

/** The chart's DaemonSet. Only the values that select its nodes have an effect. */
export const render = ({ paused, nodeSelector }: ChartValues, version?: string) =>
  agentWith({ ...nodeSelector, ...(paused === true && { [pausedLabel]: 'true' }) }, version)

/** The values of `--set a.b=JSON`, over those of `--values FILE.json`. */
function parseSet(args: readonly string[]): ChartValues {
  const pairs = args.flatMap((arg) =>
    [/^--set=([^=]+)=(.*)/.exec(arg) ?? []].filter(({ length }) => length > 0),
  )
  const nested = pairs.map(([, path = '', text = '']) =>
    path.split('.').reduceRight((value, key) => ({ [key]: value }), JSON.parse(text)),
  )
  const files = args.flatMap((arg) => /^--values=(.*\.json)$/.exec(arg)?.[1] ?? [])
  return mergeValues(...files.map((file) => JSON.parse(readFileSync(file, 'utf8'))), ...nested)
}

/** Helm with one release. As in a real cluster, its history consists of Secrets. */
export class FakeHelm {
  readonly #cluster: { objects: KubeObject[] }
  readonly #revisions = new Map<string, FakeRevision & { readonly revision: number }>()
  /** The arguments of the last upgrade. */
  upgradeArgs: readonly string[] = []

  constructor(cluster: { objects: KubeObject[] }) {
    this.#cluster = cluster
  }

  history() {
    const stored = this.#cluster.objects.flatMap(({ metadata }) => this.#revisions.get(metadata.name) ?? [])
    return stored.map((revision) => ({ status: 'deployed', ...revision }))
  }

  /** Adds a revision, without applying it. */
  record(added: FakeRevision): void {
    const { version: appVersion, values: config, status = 'deployed', description } = added
    const revision = this.#revisions.size + 1
    const chart = { metadata: { appVersion }, values: added.defaults ?? {} }
    const record = JSON.stringify({ version: revision, info: { status, description }, config, chart })
    const name = `sh.helm.release.v1.starling.v${revision}`
    this.#revisions.set(name, { ...added, revision })
    // This cluster's selectors compare only the value of `nameLabel`.
    this.#cluster.objects.push(
      objectOf('Secret', name, 'starling', { data: { release: btoa(gzipSync(record).toString('base64')) } }),
    )
  }

  run(args: readonly string[], input = ''): string {
    const [verb, subject] = args
    const history = this.history()
    const wanted = optionOf(args, 'revision')
    const found = history.findLast(({ revision }) => wanted === undefined || wanted === String(revision))
    const values = mergeValues((args.includes('--all') && found?.defaults) || {}, found?.values ?? {})
    switch (verb) {
      case 'install':
        return JSON.stringify({ config: parseSet(args) })
      case 'template':
        return subject === 'starling-probe' ? 'kube-system' : JSON.stringify(render(JSON.parse(input)))
      case 'list':
        return JSON.stringify(
          history
            .slice(-1)
            .map(({ version }) => ({ name: 'starling', chart: `starling-${version}`, app_version: version })),
        )
      case 'get':
        return JSON.stringify(
          subject === 'metadata' ? { applyMethod: 'ssa' } : subject === 'values' ? values : render(values),
        )
      case 'history':
        return JSON.stringify(history)
      case 'uninstall':
        if (!args.includes('--no-hooks')) throw new Error('the hook of 0.16.0 would run beside the cleanup')
        this.#cluster.objects = this.#cluster.objects.filter(
          ({ metadata }) => !this.#revisions.has(metadata.name),
        )
        this.#apply(undefined)
        return ''
      case 'upgrade':
        return this.#upgrade(args, JSON.parse(input))
    }
    throw new Error(`unexpected: helm ${verb}`)
  }

  #upgrade(args: readonly string[], values: ChartValues): string {
    const chartFile = join(args[3] ?? '', 'Chart.yaml')
    const fail = (reason: string) => new StarlingError('INSTALL_FAILED', reason)
    if (!existsSync(chartFile)) throw fail('no chart')
    if (this.history().at(-1)?.status.startsWith('pending')) throw fail('another operation is in progress')
    if (values.rejected) throw fail('Kubernetes rejects these values')
    const { appVersion } = Object(fromYaml(readFileSync(chartFile, 'utf8')))
    this.upgradeArgs = args
    this.record({ version: appVersion, values, description: optionOf(args, 'description') })
    this.#apply(render(values))
    return 'Installed.\n\nWARNING: from the notes'
  }

  /** Like Helm 3, this keeps the labels that a patch has added to the selector. Every Helm keeps a `nodeName`. */
  #apply(agent: ReturnType<typeof render> | undefined): void {
    const isAgent = ({ kind, metadata }: KubeObject) => kind === 'DaemonSet' && metadata.name === 'starling'
    const live = this.#cluster.objects.find(isAgent) as typeof agent
    const selector = live?.spec.template.spec.nodeSelector
    const wasRendered = this.history().at(-2)?.values.paused === true
    if (agent !== undefined && selector?.[pausedLabel] !== undefined && !wasRendered)
      agent.spec.template.spec.nodeSelector[pausedLabel] = selector[pausedLabel]
    const { nodeName } = Object(live?.spec.template.spec)
    if (agent !== undefined && nodeName) Object.assign(agent.spec.template.spec, { nodeName })
    this.#cluster.objects = [
      ...this.#cluster.objects.filter((one) => !isAgent(one)),
      ...(agent ? [agent] : []),
    ]
  }
}
