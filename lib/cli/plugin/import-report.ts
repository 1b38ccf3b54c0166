import { setTimeout as delay } from 'node:timers/promises'
import { isShareable } from '../../core/cluster.ts'
import { repairCommand } from '../../core/import-record.ts'
import { parseReference } from '../../core/reference.ts'
import { someOf } from '../../core/some-of.ts'
import { type StagedBuild, StepInput, type StepMessage } from '../../import/cluster/messages.ts'
import { canRun, newestBuilds } from '../../import/cluster/placement.ts'
import { pinWarning, pullWarnings } from '../../import/sharing.ts'
import { createOpsClient, type OpsClient } from '../../ops/client.ts'
import { exitCodes } from '../context.ts'
import { formatTable, listSome, print, printable } from '../output.ts'
import type { StepCall } from './step.ts'

const announcementTimeoutMs = 10_000
const pollIntervalMs = 200

type PlacedBuild = StagedBuild & StepMessage<'placement'>

export function placedBuilds(input: StepInput): PlacedBuild[] {
  const placements = input.all('placement')
  return newestBuilds(input.all('build')).flatMap((build) =>
    placements
      .filter(({ stagedAs }) => stagedAs === build.stagedAs)
      .map((placement) => ({ ...build, ...placement })),
  )
}

/** On the receiving node: prints the result. An offline node fails only an import with `--copies all`. */
export async function reportImport({ config, options, context, stdin }: StepCall): Promise<void> {
  const input = await StepInput.read(stdin)
  const surveys = new Map(input.from('survey'))
  const committed = input.nodes('done', 'commit')
  const unfinished = [...surveys.keys()].filter((node) => !committed.includes(node))
  const missed = [...input.nodes('failed', 'survey'), ...unfinished].sort()
  const builds = placedBuilds(input).map((build) => ({
    ...build,
    nodes: build.nodes.filter((node) => committed.includes(node)),
  }))
  const shared = builds.filter(({ name }) => isShareable(parseReference(name).registry))
  await awaitAnnouncements(createOpsClient(config.ops.socket), shared)

  const images = builds.map(({ name, target, nodes }) => ({ name, digest: target.digest, nodes }))
  const rows = images.map(({ name, digest, nodes }) => [name, digest, listSome(nodes)])
  print(context, options.output, { images, missed }, () =>
    formatTable(['image', 'digest', 'pinned on'], rows),
  )
  const machines = [...new Set(surveys.values().map(({ platform }) => platform))]
  const warnings = [
    ...builds.flatMap((build) => [...buildWarnings(build, machines, missed)]),
    ...pullWarnings(
      shared.map(({ name }) => name),
      config,
    ),
    ...[...surveys].flatMap(([node, { files }]) =>
      files.map(
        ({ name, file }) => `${file} on ${node} can restore its own build of ${name}; delete that file`,
      ),
    ),
    await pinWarning(config.store),
  ]
  for (const warning of new Set(warnings))
    if (warning !== undefined) context.note(printable(`warning: ${warning}`))
  if (unfinished.length > 0 || (missed.length > 0 && options.copies === 'all'))
    context.setExitCode(exitCodes.failed)
}

function* buildWarnings(
  { name, platforms, copies, nodes }: PlacedBuild,
  machines: readonly string[],
  missed: readonly string[],
) {
  if (!machines.some((machine) => canRun(machine, platforms)))
    yield `no node can run ${name}, which is for ${platforms.join(', ')}; build it with --platform ${machines.join(',')}`
  if (nodes.length < Number(copies)) yield `${name} has only ${nodes.length} of ${copies} copies`
  if (missed.length === 0) return
  const fix = nodes[0] === undefined ? 'repeat the import' : `run: ${repairCommand(name, nodes[0])}`
  yield `the import of ${name} did not reach ${someOf(missed, 10)}; later, ${fix}`
}

/** A pod that starts right after the command must find the new build. After the timeout, `status` reports any dispute. */
async function awaitAnnouncements(node: OpsClient, builds: readonly PlacedBuild[]): Promise<void> {
  const untilMs = performance.now() + announcementTimeoutMs
  for (const { name, nodes, target } of builds) {
    const isPending = async () => {
      const { code, digest, tagHolders = nodes.length } = await node.where(name)
      return code === 'disputed' || (digest === target.digest && tagHolders < nodes.length)
    }
    while (performance.now() < untilMs && (await isPending().catch(() => false))) await delay(pollIntervalMs)
  }
}
