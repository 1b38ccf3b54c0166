// The steps of `kubectl starling import`, in the order in which the plugin runs them.

import { mirrorAccess } from '../../config/hosts/configure.ts'
import { StarlingError } from '../../core/errors.ts'
import type { ImageWriter } from '../../core/image-writer.ts'
import { formatPlatform } from '../../core/platform.ts'
import { cancelRun, unlessCancelled } from '../../import/cluster/cancel.ts'
import { commitBuild } from '../../import/cluster/commit.ts'
import { fetchBuild } from '../../import/cluster/fetch.ts'
import { formatMessage, type StagedBuild, StepInput } from '../../import/cluster/messages.ts'
import { newestBuilds, placeBuild } from '../../import/cluster/placement.ts'
import { discardStaged, stagePinned, stagingPlan } from '../../import/cluster/stage.ts'
import { importFile } from '../../import/import-file.ts'
import { withImportLock } from '../../import/lock.ts'
import { recordOf } from '../../import/name-plan.ts'
import { hostPlatform } from '../../import/platform.ts'
import { relatedNames, restoringFiles } from '../../import/stored-names.ts'
import { withWriter } from '../../import/writer.ts'
import { createOpsClient } from '../../ops/client.ts'
import { readImageName, readPlatformOption } from '../image-arguments.ts'
import { createProgressLine } from '../progress.ts'
import { placedBuilds, reportImport } from './import-report.ts'
import type { StepCall } from './step.ts'

export const importSteps = { check, receive, survey, plan, fetch, commit, report: reportImport, discard }

/** On the receiving node: rejects invalid arguments before any archive is sent. */
async function check({ args, options }: StepCall): Promise<void> {
  if ((args.length === 0) === (options.repair === undefined)) {
    const hint = 'for example docker save app:dev | kubectl starling import -'
    throw new StarlingError('USAGE', 'import needs either archives or --repair', { hint })
  }
}

/** On the receiving node: stages the archive on standard input, or a pinned copy. */
async function receive(call: StepCall): Promise<void> {
  const { args, options, config, context } = call
  const staging = { config, id: options.id, copies: options.copies }
  const [path = 'standard input'] = args.filter((file) => file !== '-')
  const platform = readPlatformOption(options.platform ?? 'all')
  const name = options.name === undefined ? undefined : readImageName(options.name)
  const builds = await changeStore(call, async (writer, signal) => {
    if (options.repair !== undefined) return stagePinned(writer, readImageName(options.repair), staging)
    const staged: StagedBuild[] = []
    const line = createProgressLine(`${path} to ${config.node.name}`, options.progress)
    const job = {
      path,
      store: config.store,
      platform,
      name,
      stream: call.stdin,
      signal,
      plan: stagingPlan(staging, staged),
    }
    const { unnamed } = await importFile(job, (progress) =>
      line.show({ ...progress, totalBytes: options.size ?? 0 }),
    ).finally(line.end)
    if (unnamed > 0) context.note(`${path}: skipped ${unnamed} unnamed ${unnamed === 1 ? 'image' : 'images'}`)
    return staged
  })
  for (const build of builds) context.write(formatMessage('build', build))
}

/** On every node: reports its state. */
async function survey(call: StepCall): Promise<void> {
  await writeSurvey(call, (await StepInput.read(call.stdin)).all('build'))
}

/** On the receiving node: names the nodes that must still fetch a copy, and those that keep one. */
async function plan({ context, stdin }: StepCall): Promise<void> {
  const input = await StepInput.read(stdin)
  const surveys = new Map(input.from('survey'))
  const cluster = {
    surveys,
    unreachable: input.nodes('failed', 'survey'),
    failed: input.nodes('failed', 'fetch'),
  }
  const placements = newestBuilds(input.all('build')).map((build) => placeBuild(build, cluster, Date.now()))
  for (const placement of placements) context.write(formatMessage('placement', placement))
  for (const [node, { staged }] of surveys) {
    const own = placements.filter(({ nodes }) => nodes.includes(node))
    const isComplete = own.every(({ stagedAs }) => staged.includes(stagedAs))
    context.write(`${own.length === 0 ? 'release' : isComplete ? 'hold' : 'fetch'} ${node}\n`)
  }
}

/** On each future holder: stages its copies from peers. */
async function fetch(call: StepCall): Promise<void> {
  const { config, options } = call
  const placed = placedBuilds(await StepInput.read(call.stdin))
  await changeStore(call, async (writer, signal) => {
    for (const build of placed.filter(({ nodes }) => nodes.includes(config.node.name))) {
      const line = createProgressLine(`copying to ${config.node.name}`, options.progress)
      await fetchBuild(writer, build, {
        mirror: mirrorAccess(config),
        signal,
        onProgress: line.show,
      }).finally(line.end)
    }
  })
  await writeSurvey(call, placed)
}

/** On the holders, and then on the other nodes: moves the tags. */
async function commit(call: StepCall): Promise<void> {
  const placed = placedBuilds(await StepInput.read(call.stdin))
  await changeStore(call, async (writer) => {
    for (const { target, record, nodes } of placed)
      await commitBuild(writer, target, record, nodes.includes(call.config.node.name))
    await discardStaged(writer, call.options.id)
  })
}

/** After a failure or Ctrl-C: stops this run's step, and deletes its staged copies. */
async function discard({ config, options }: StepCall): Promise<void> {
  await cancelRun(config.dataDir, options.id)
  await withImportLock(config.dataDir, {}, () =>
    withWriter(config.store, (writer) => discardStaged(writer, options.id)),
  )
}

function changeStore<T>(
  { config, options, context }: StepCall,
  work: (writer: ImageWriter, signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const onWait = () => context.note(`waiting for another import on ${config.node.name}`)
  return unlessCancelled(config.dataDir, options.id, (signal) =>
    withImportLock(config.dataDir, { signal, onWait }, () =>
      withWriter(config.store, (writer) => work(writer, signal)),
    ),
  )
}

async function writeSurvey({ config, context }: StepCall, builds: readonly StagedBuild[]): Promise<void> {
  const names = [...new Set(builds.map(({ name }) => name))]
  const digests = builds.map(({ target }) => target.digest)
  const stored = await withWriter(config.store, (writer) => relatedNames(writer, names, digests))
  // Only the running node knows a zone that it has read from its Node.
  const { zone } = await createOpsClient(config.ops.socket)
    .status()
    .catch(() => config.node)
  const files: { name: string; file: string }[] = []
  for (const name of names)
    for (const file of await restoringFiles(config, name, stored)) files.push({ name, file })
  const records = stored.flatMap((image) => recordOf(image) ?? []).filter(({ name }) => names.includes(name))
  const staged = builds
    .map(({ stagedAs }) => stagedAs)
    .filter((one) => stored.some(({ name }) => name === one))
  context.write(
    formatMessage('survey', { zone, platform: formatPlatform(hostPlatform()), records, staged, files }),
  )
}
