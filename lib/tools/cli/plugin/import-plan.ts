// The step of `kubectl starling import` that decides on the entries and their holders.

import { type Build, type Entry, isBuild, keyOf, mergeEntries } from '../../../base/archive/import-entries.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import { repairCommand } from '../../../base/core/import-record.ts'
import { withWriter } from '../../../images/copies/writer.ts'
import { importsClient } from '../../../images/import/cluster/client.ts'
import { formatMessage, StepInput } from '../../../images/import/cluster/messages.ts'
import { carrierOf } from '../../../images/import/cluster/stage.ts'
import {
  declareBuilds,
  missingEntries,
  placeBuilds,
  type SurveyedNode,
  withoutStaged,
} from '../../../images/import/desired/placement.ts'
import { readImageName } from '../image-arguments.ts'
import { entriesIn, patchMessages } from './config-map.ts'
import { declarePlaced, type PlacedBuild } from './import-progress.ts'
import type { StepCall } from './step.ts'

interface Planned {
  /** The new entries of the ConfigMap. */
  readonly added: readonly Entry[]
  readonly placed: readonly PlacedBuild[]
}

/** On the receiving node: refuses the import, or declares its entries there and prints them for the other nodes. */
export async function planImport(call: StepCall): Promise<void> {
  const input = await StepInput.read(call.stdin)
  const recorded = [...entriesIn(input, 'recorded').values()]
  const { added, placed } = await (call.options.repair === true
    ? planRestore(call, recorded)
    : planBuilds(call, input, recorded))
  await declarePlaced(call, placed)
  call.context.write(patchMessages(input, added))
  for (const { build, nodes } of placed)
    call.context.write(formatMessage('placement', { key: keyOf(build), nodes }))
}

async function planBuilds(call: StepCall, input: StepInput, recorded: readonly Entry[]): Promise<Planned> {
  const { config, options } = call
  const client = importsClient(config.ops.socket)
  const terms = { ...options, limits: config.diskLimits }
  const staged = input.all('build')
  const repaired = typeof options.repair === 'string' ? readImageName(options.repair) : undefined
  const names = new Set(repaired ? [repaired] : staged.map(({ name }) => name))
  const nodes = await client.survey([...names])
  const [own = [], ...others] = nodes.map(({ entries }) => entries)
  const trusted = [...recorded, ...own]
  const keys = new Set(trusted.map(keyOf))
  // A peer may know a later revision, but must not exhaust the limit on imports or lift the disk limit of other nodes.
  const reported = others
    .flat()
    .filter((entry) => names.has(entry.name) && !keys.has(keyOf(entry)))
    .map((entry) => (isBuild(entry) ? { ...entry, maxDiskPercent: terms.limits.admit } : entry))
  const known = [...trusted, ...reported]
  const added =
    repaired === undefined
      ? declareBuilds(staged, terms, known, Date.now())
      : declareBuilds(await repairedBuilds(call, repaired, nodes, recorded), terms, known, 0)
  const builds = await Array.fromAsync(added, async (build) => ({ build, ...(await client.spread(build)) }))
  const receiver = repaired ? undefined : config.node.name
  // Pulls and completed imports label their blobs, and staging does not.
  const fresh = await withWriter(config.store, async (writer) => {
    const digests = new Set(builds.flatMap(({ blobs }) => blobs.map(({ digest }) => digest)))
    for (const digest of digests) if (await writer.hasSource(digest)) digests.delete(digest)
    return digests
  })
  const before = withoutStaged({ builds, nodes }, receiver, fresh)
  const holders = placeBuilds(before.builds, before.nodes, { ...options, staged: receiver })
  return { added, placed: added.map((build, index) => ({ build, nodes: holders[index] ?? [] })) }
}

/** Returns the entries that the ConfigMap lacks, unchanged and with their present holders. `--node` limits them to one node's. */
async function planRestore({ config, options }: StepCall, recorded: readonly Entry[]): Promise<Planned> {
  const client = importsClient(config.ops.socket)
  const sources = (await client.survey([])).slice(0, options.node === undefined ? undefined : 1)
  const known = sources.flatMap(({ entries }) => entries)
  const added = missingEntries(recorded, known)
  const builds = added.filter(isBuild)
  const nodes = builds.length === 0 ? [] : await client.survey(builds.map(({ name }) => name))
  const holdersOf = ({ digest }: Build) =>
    nodes.flatMap(({ name, pinned }) => (pinned.includes(digest) ? name : []))
  return { added, placed: builds.map((build) => ({ build, nodes: holdersOf(build).sort() })) }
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
  const carrier = await carrierOf(name, config)
  return builds.map((build) => ({ ...build, ...carrier })).reverse()
}
