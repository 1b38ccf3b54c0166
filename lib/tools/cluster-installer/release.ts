import { mkdtempDisposable, readdir, readFile, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { parse, parseAllDocuments } from 'yaml'
import { StarlingError } from '../../base/core/errors.ts'
import { chartDir, withChart } from './chart-files.ts'
import { type HelmRecord, readRecords, writeChart } from './helm-records.ts'
import type { HelmRelease, InstallFacts } from './plan/facts.ts'
import { expiredRevisions, wasApplied } from './plan/history.ts'
import type { DaemonSetObject, KubeObject } from './plan/objects.ts'
import { hasPauseLabel, isPaused, pausedLabel, pausedValues, resumedValues } from './plan/paused.ts'
import { cleanupName } from './plan/task-pods.ts'
import { type ChartValues, withRemovalMarks } from './plan/values.ts'
import type { ClusterTools } from './tools.ts'

/** Helm's default timeout. An operation that has been pending for longer has lost its process. */
const abandonedAfterMs = 5 * 60_000

const nameOf = (release: HelmRelease | undefined) => release?.name ?? 'starling'
const helmJson = async <T>(tools: ClusterTools, ...args: readonly string[]): Promise<T> =>
  JSON.parse(await tools.helm([...args, '--output=json']))
const valuesOf = async (tools: ClusterTools, ...args: readonly string[]) =>
  (await helmJson<ChartValues | null>(tools, 'get', 'values', ...args)) ?? {}
const historyOf = (tools: ClusterTools, name: string) =>
  helmJson<{ revision: number; status: string; updated: string }[]>(tools, 'history', name)

export async function readChart(): Promise<Pick<InstallFacts, 'defaults' | 'presets'>> {
  const read = async (...path: readonly string[]) => parse(await readFile(join(chartDir, ...path), 'utf8'))
  const names = await readdir(join(chartDir, 'presets'))
  const presets = await Promise.all(
    names.map(async (name) => [basename(name, '.yaml'), await read('presets', name)]),
  )
  return { defaults: await read('values.yaml'), presets: Object.fromEntries(presets) }
}

/** The values from the command line. */
export type GivenValues = Required<Pick<InstallFacts, 'given' | 'addsMirrors' | 'endsPause'>>

/** Lets Helm parse its own `--set` and `--values` arguments, for an empty chart. */
export async function parseValues(
  tools: ClusterTools,
  args: readonly string[],
  input?: string,
): Promise<GivenValues> {
  if (args.length === 0) return { given: {}, addsMirrors: false, endsPause: false }
  await using dir = await mkdtempDisposable(join(tmpdir(), 'starling-values-'))
  await writeFile(join(dir.path, 'Chart.yaml'), '{apiVersion: v2, name: values, version: 1.0.0}')
  const command = ['install', 'starling-values', dir.path, '--dry-run=client', '--output=json']
  const parseWith = async (options: readonly string[], stdin?: string): Promise<ChartValues> =>
    JSON.parse(await tools.helm([...command, ...options], stdin)).config ?? {}
  const values = await parseWith(args, input)
  const set = args.filter((arg) => arg.startsWith('--set'))
  const namesMirror = set.some((arg) => /[=,]mirrors\./.test(arg))
  const ofSet = namesMirror || set.some((arg) => /null/i.test(arg)) ? await parseWith(set) : {}
  const addsMirrors =
    namesMirror && Object.keys(values.mirrors ?? {}).every((name) => Object.hasOwn(ofSet.mirrors ?? {}, name))
  const endsPause = values.paused === false && set.some((arg) => /[=,]paused=/.test(arg))
  return { given: withRemovalMarks(values, ofSet), addsMirrors, endsPause }
}

/** Finds the release of Starling's chart in the namespace, whatever its name. */
export async function findRelease(tools: ClusterTools): Promise<HelmRelease | undefined> {
  const states = ['--deployed', '--failed', '--pending', '--uninstalling']
  const releases = await helmJson<{ name: string; chart: string; app_version: string }[]>(
    tools,
    'list',
    ...states,
  )
  // Fleet names its charts after the Git repository and the path.
  const found = releases.find(({ chart }) => /^starling-\d+\.\d/.test(chart))
  return found && { name: found.name, version: found.app_version, values: await valuesOf(tools, found.name) }
}

/**
 * Helm has no conditional upgrade, and a plan can wait at a prompt for long. Applying it would then revert the changes of other runs.
 * @param planned the result of `findRelease` that the plan is based on
 * @throws StarlingError INSTALL_FAILED
 */
export async function requireSameRelease(
  tools: ClusterTools,
  planned: HelmRelease | undefined,
): Promise<void> {
  if (isDeepStrictEqual(await findRelease(tools), planned)) return
  throw new StarlingError(
    'INSTALL_FAILED',
    'another command has changed the release since this plan was made',
    {
      hint: 'repeat this command',
    },
  )
}

/** The release's values over the defaults of its own chart. */
export const computedValues = (tools: ClusterTools, { name }: HelmRelease): Promise<ChartValues> =>
  valuesOf(tools, name, '--all')

/** Starling's DaemonSet in the cluster. */
export async function findAgent(tools: ClusterTools): Promise<DaemonSetObject | undefined> {
  return (await tools.listNamed<DaemonSetObject>('daemonsets', 'starling', '--show-managed-fields'))[0]
}

const parseManifests = (text: string): KubeObject[] =>
  parseAllDocuments(text, { version: '1.1' }).flatMap((document) => document.toJS() ?? [])

export const isAgent = (object: KubeObject): object is DaemonSetObject => object.kind === 'DaemonSet'

/** The objects as Helm has last applied them, without manual changes and the defaults of Kubernetes. */
export async function appliedObjects(tools: ClusterTools, { name }: HelmRelease): Promise<KubeObject[]> {
  const { revision = 0 } = (await historyOf(tools, name)).findLast(wasApplied) ?? {}
  return parseManifests(await tools.helm(['get', 'manifest', name, `--revision=${revision}`]))
}

/**
 * Renders the chart, which also validates the values.
 * @param apis the custom resources that the chart may assume
 */
export async function renderRelease(
  tools: ClusterTools,
  release: HelmRelease | undefined,
  values: ChartValues,
  apis: readonly string[] = [],
): Promise<{ readonly objects: readonly KubeObject[]; readonly agent: DaemonSetObject }> {
  // `get --raw` would drop the path of a server behind a proxy, such as Rancher's.
  const { gitVersion } = JSON.parse(await tools.kubectl(['version', '--output=json'])).serverVersion
  const options = [
    '--values=-',
    `--kube-version=${gitVersion}`,
    ...apis.map((api) => `--api-versions=${api}`),
  ]
  const text = await withChart((dir) =>
    tools.helm(['template', nameOf(release), dir, ...options], JSON.stringify(values)),
  )
  const objects = parseManifests(text)
  const agent = objects.find(isAgent) as DaemonSetObject
  if (agent.metadata.namespace !== tools.namespace)
    throw new StarlingError('USAGE', `namespaceOverride is ${agent.metadata.namespace}`, {
      hint: 'use --namespace instead, or manage this release with Helm',
    })
  return { objects, agent }
}

/**
 * Installs or upgrades the release, without waiting for its pods. The values may contain credentials, so they are no arguments.
 * @param chart the chart's directory, and further options for Helm. Default: this version's chart
 * @returns the warnings in the chart's notes
 */
export async function applyRelease(
  tools: ClusterTools,
  release: HelmRelease | undefined,
  values: ChartValues,
  chart?: readonly string[],
): Promise<string[]> {
  if (chart === undefined) return withChart((dir) => applyRelease(tools, release, values, [dir]))
  const args = ['upgrade', '--install', nameOf(release), ...chart, '--reset-values', '--values=-']
  if (release !== undefined) {
    await discardAbandoned(tools, release.name)
    if (await usesServerSideApply(tools, release.name)) args.push('--force-conflicts')
    const records = await readRecords(tools, release.name)
    await tools.delete(
      'secret',
      expiredRevisions(records).map(({ secret }) => secret),
    )
    if (records.length > 0) args.push('--history-max=0')
  }
  // After an interrupted pause or uninstallation, it would remove the new agents' files.
  await tools.delete('daemonset', [cleanupName])
  // An interrupted Helm would leave the release locked.
  const notes = await tools.uninterruptible().helm(args, JSON.stringify(values))
  if (!isPaused(values)) await removePauseLabel(tools.uninterruptible())
  return notes.split('\n\n').filter((paragraph) => paragraph.startsWith('WARNING:'))
}

/** Creates a revision with the chart and the values of an existing one. */
export async function applyRecord(
  tools: ClusterTools,
  release: HelmRelease,
  { chart, values }: HelmRecord,
  { paused, description }: { readonly paused: boolean; readonly description: string },
): Promise<void> {
  await using dir = await mkdtempDisposable(join(tmpdir(), 'starling-chart-'))
  await writeChart(dir.path, chart)
  const next = paused ? pausedValues(values) : resumedValues(values)
  await applyRelease(tools, release, next, [dir.path, `--description=${description}`])
}

/** Without server-side apply, Helm keeps a label that a patch has added to the selector. */
async function removePauseLabel(tools: ClusterTools): Promise<void> {
  const agent = await findAgent(tools)
  if (agent !== undefined && hasPauseLabel(agent)) await setPauseLabel(tools, agent.metadata.name, false)
}

/** Ends a pause that `kubectl starling pause` has started. */
export async function removePausedNodeName(
  tools: ClusterTools,
  { metadata }: DaemonSetObject,
): Promise<void> {
  const patch = { spec: { template: { spec: { nodeName: null } } } }
  await tools.kubectl(['patch', 'daemonset', metadata.name, `--patch=${JSON.stringify(patch)}`])
}

/** Adds the label of a pause to a DaemonSet's node selector, or removes it. */
export async function setPauseLabel(tools: ClusterTools, name: string, isSet: boolean): Promise<void> {
  const nodeSelector = { [pausedLabel]: isSet ? 'true' : null }
  const patch = { spec: { template: { spec: { nodeSelector } } } }
  await tools.kubectl(['patch', 'daemonset', name, `--patch=${JSON.stringify(patch)}`])
}

/** Helm 3 overwrites manual changes. Helm 4 needs a flag for that, but rejects it for a release that Helm 3 created. */
async function usesServerSideApply(tools: ClusterTools, name: string): Promise<boolean> {
  // The release has no record left if its only one was abandoned.
  const metadata = await helmJson<{ applyMethod?: string }>(tools, 'get', 'metadata', name).catch(
    () => undefined,
  )
  return metadata?.applyMethod === 'ssa'
}

/** Helm refuses every upgrade while its last record is pending, as it is after a lost connection. */
async function discardAbandoned(tools: ClusterTools, name: string): Promise<void> {
  const last = (await historyOf(tools, name)).at(-1)
  if (!last?.status.startsWith('pending')) return
  const record = `sh.helm.release.v1.${name}.v${last.revision}`
  if (Date.now() - Date.parse(last.updated) > abandonedAfterMs) return tools.delete('secret', [record])
  throw new StarlingError('INSTALL_FAILED', `revision ${last.revision} of the release is ${last.status}`, {
    hint: `wait five minutes for that Helm command, or if it has ended, run kubectl delete secret -n ${tools.namespace} ${record}`,
  })
}

/** The digests of the programs that a rollback could need. */
export async function programsInHistory(tools: ClusterTools, { name }: HelmRelease): Promise<string[]> {
  const digests: string[] = []
  for (const { revision } of await historyOf(tools, name)) {
    const { program } = await valuesOf(tools, name, `--revision=${revision}`)
    if (program?.digest !== undefined) digests.push(program.digest)
  }
  return digests
}
