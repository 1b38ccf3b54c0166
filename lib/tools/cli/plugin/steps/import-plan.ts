// The step of `kubectl starling import` that decides on the entries and their holders.

import {
  type Build,
  type Entry,
  isBuild,
  keyOf,
  mergeEntries,
} from '../../../../base/archive/import-entries.ts'
import type { NodeConfig } from '../../../../base/core/config.ts'
import { StarlingError } from '../../../../base/core/errors.ts'
import { repairCommand } from '../../../../base/core/import-record.ts'
import { withWriter } from '../../../../images/copies/writer.ts'
import { importsClient } from '../../../../images/import/cluster/client.ts'
import { carrierOf } from '../../../../images/import/cluster/stage.ts'
import {
  declareBuilds,
  missingEntries,
  placeBuilds,
  type SurveyedNode,
  withoutStaged,
} from '../../../../images/import/desired/placement.ts'
import { readImageName } from '../../image-arguments.ts'
import { declarePlaced } from './import-progress.ts'
import type { ImportChoices, StepRequests, StepResult } from './protocol.ts'
import type { PodStep } from './step.ts'

type Planned = StepResult<'plan'>

export const planImport: PodStep<'plan'> = async (request, { config }) => {
  const { choices, recorded } = request
  const planned = await (choices.repair === true
    ? planRestore(config, choices, recorded)
    : planBuilds(config, request))
  await declarePlaced(config, planned.placed)
  return planned
}

async function planBuilds(
  config: NodeConfig,
  { choices, staged, recorded }: StepRequests['plan'],
): Promise<Planned> {
  const client = importsClient(config.ops.socket)
  const terms = { ...choices, limits: config.diskLimits }
  const repaired = typeof choices.repair === 'string' ? readImageName(choices.repair) : undefined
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
      : declareBuilds(await repairedBuilds(config, repaired, nodes, recorded), terms, known, 0)
  const builds = await Array.fromAsync(added, async (build) => ({ build, ...(await client.spread(build)) }))
  const receiver = repaired ? undefined : config.node.name
  // Pulls and completed imports label their blobs, and staging does not.
  const fresh = await withWriter(config.store, async (writer) => {
    const digests = new Set(builds.flatMap(({ blobs }) => blobs.map(({ digest }) => digest)))
    for (const digest of digests) if (await writer.hasSource(digest)) digests.delete(digest)
    return digests
  })
  const before = withoutStaged({ builds, nodes }, receiver, fresh)
  const holders = placeBuilds(before.builds, before.nodes, { ...choices, staged: receiver })
  return { added, placed: added.map((build, index) => ({ build, nodes: holders[index] ?? [] })) }
}

/** Returns the entries that the ConfigMap lacks, unchanged and with their present holders. `--node` limits them to one node's. */
async function planRestore(
  config: NodeConfig,
  choices: ImportChoices,
  recorded: readonly Entry[],
): Promise<Planned> {
  const client = importsClient(config.ops.socket)
  const sources = (await client.survey([])).slice(0, choices.node === undefined ? undefined : 1)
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
  config: NodeConfig,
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
