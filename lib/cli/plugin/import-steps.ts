// The steps of `kubectl starling import`, in the order in which the plugin runs them.

import { StarlingError } from '../../core/errors.ts'
import { repairCommand } from '../../core/import-record.ts'
import { importsClient } from '../../import/cluster/client.ts'
import { formatMessage, StepInput } from '../../import/cluster/messages.ts'
import {
  type Build,
  defaultMaxDiskPercent,
  type Entry,
  isBuild,
  keyOf,
  mergeEntries,
  spareBytes,
} from '../../import/desired/entries.ts'
import { declareBuilds, placeBuilds, type SurveyedNode } from '../../import/desired/placement.ts'
import { readImageName } from '../image-arguments.ts'
import { entriesIn, patchMessages } from './config-map.ts'
import { awaitOwnPart, declarePlaced, placedBuilds } from './import-progress.ts'
import type { StepCall } from './step.ts'

/** A node with this much space receives an archive of unknown or compressed size, even if another node has more. */
const ampleBytes = 10 * 2 ** 30

// Each step is a process of its own, so it loads only its own code.
export const importSteps = {
  prepare,
  receive: async (call: StepCall) => (await import('./import-staging.ts')).receive(call),
  plan,
  apply,
  report: async (call: StepCall) => (await import('./import-report.ts')).reportImport(call),
  discard: async (call: StepCall) => (await import('./import-staging.ts')).discard(call),
}

/** On any node: rejects invalid arguments before an archive is sent, and proposes another receiver if disk space is scarce. */
async function prepare({ args, options, config, context }: StepCall): Promise<void> {
  if ((args.length === 0) === (options.repair === undefined)) {
    const hint = 'for example docker save app:dev | kubectl starling import -'
    throw new StarlingError('USAGE', 'import needs either archives or --repair', { hint })
  }
  const node = importsClient(config.ops.socket)
  const spare = ({ disk }: Pick<SurveyedNode, 'disk'>) =>
    spareBytes(disk, options.maxDisk ?? defaultMaxDiskPercent)
  if (args.length === 0 || spare({ disk: await node.disk() }) >= ampleBytes + (options.size ?? 0)) return
  const [best] = (await node.survey([])).sort((a, b) => spare(b) - spare(a))
  if (best !== undefined) context.write(`receiver ${best.name}\n`)
}

/** On the receiving node: refuses the import, or declares its entries there and prints them for the other nodes. */
async function plan(call: StepCall): Promise<void> {
  const { config, options, context } = call
  const input = await StepInput.read(call.stdin)
  const staged = input.all('build')
  const repaired = options.repair === undefined ? undefined : readImageName(options.repair)
  const nodes = await importsClient(config.ops.socket).survey(
    repaired ? [repaired] : staged.map(({ name }) => name),
  )
  const recorded = [...entriesIn(input, 'recorded').values()]
  const [own = [], ...others] = nodes.map(({ entries }) => entries)
  const trusted = [...recorded, ...own]
  const keys = new Set(trusted.map(keyOf))
  const names = new Set([repaired, ...staged.map(({ name }) => name)])
  // A peer may know a later revision, but must not exhaust the limit on imports or lift the disk limit of other nodes.
  const reported = others
    .flat()
    .filter((entry) => names.has(entry.name) && !keys.has(keyOf(entry)))
    .map((entry) => (isBuild(entry) ? { ...entry, maxDiskPercent: defaultMaxDiskPercent } : entry))
  const known = [...trusted, ...reported]
  const builds =
    repaired === undefined
      ? declareBuilds(staged, options, known, Date.now())
      : declareBuilds(await repairedBuilds(call, repaired, nodes, recorded), options, known, 0)
  const holders = placeBuilds(builds, nodes, { ...options, staged: repaired ? undefined : config.node.name })
  const placed = builds.map((build, index) => ({ build, nodes: holders[index] ?? [] }))
  await declarePlaced(call, placed)
  context.write(patchMessages(input, builds))
  for (const { build, nodes } of placed)
    context.write(formatMessage('placement', { key: keyOf(build), nodes }))
}

/** Returns a name's builds, oldest first. Only the ConfigMap and the node that the operator chose can supply them. */
async function repairedBuilds(
  { config }: StepCall,
  name: string,
  nodes: readonly SurveyedNode[],
  recorded: readonly Entry[],
): Promise<Build[]> {
  const buildsOf = (entries: readonly Entry[]) =>
    mergeEntries(entries.filter((entry) => entry.name === name)).filter(isBuild)
  const trusted = [...recorded, ...(nodes[0]?.entries ?? [])]
  const builds = buildsOf(trusted)
  const later = nodes.find(({ entries }) => {
    const merged = buildsOf([...trusted, ...entries]).map(({ digest }) => digest)
    return builds.length === 0 ? merged.length > 0 : builds.some(({ digest }) => !merged.includes(digest))
  })
  if (later !== undefined) {
    const hint = `run: ${repairCommand(name, later.name)}`
    throw new StarlingError('USAGE', `${later.name} knows a later import or removal of ${name}`, { hint })
  }
  if (builds.length === 0)
    throw new StarlingError('NOT_FOUND', `${name} is not an import`, { hint: 'import its archive again' })
  const carrier = await (await import('../../import/cluster/stage.ts')).carrierOf(name, config)
  return builds.map((build) => ({ ...build, ...carrier })).reverse()
}

/** On every other node: declares the entries, and waits until the node has applied them. */
async function apply(call: StepCall): Promise<void> {
  const placed = placedBuilds(await StepInput.read(call.stdin))
  await declarePlaced(call, placed)
  await awaitOwnPart(call, placed)
}
