// `kubectl starling remove`

import { advice } from '../../../base/core/advice.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import { confirm } from '../confirm.ts'
import { type CliContext, exitCodes } from '../context.ts'
import { searchedName } from '../image-arguments.ts'
import { formatTable, listSome, type OutputFormat, print, printable } from '../output.ts'
import { callOnNodes, callStep } from './call-step.ts'
import { readRecorded, record } from './config-map.ts'
import { choosePod, listPods } from './find-pod.ts'
import {
  checkChoices,
  type ImageRemoval,
  imagesOf,
  planRemovals,
  type RemovalChoices,
  removalRequest,
  selectImports,
} from './removal-plan.ts'
import { type PluginSession, withoutInterruption } from './session.ts'

export interface RemoveOptions extends RemovalChoices {
  readonly dryRun?: true
  readonly yes?: true
  readonly output: OutputFormat
}

export async function removeImages(session: PluginSession, options: RemoveOptions): Promise<void> {
  const { tools, context } = session
  checkChoices(options)
  const pods = await listPods(tools)
  const pod = await choosePod(session, pods, options.node)
  const [recorded, { entries, nowMs }] = await Promise.all([
    readRecorded(tools),
    callStep(session, pod, 'entries', {}),
  ])
  const known = [...recorded.values(), ...entries]
  const imports = selectImports(options, known)
  const images = imagesOf(options, imports)
  const surveys = await callOnNodes(session, pods, 'survey', {
    images,
    allBuilds: options.allBuilds ? options.args : [],
  })
  const removals = planRemovals(options, imports, surveys.results)
  const isChosen = (node: string) => (options.node ?? node) === node
  const unsurveyed = surveys.missed.filter(isChosen)
  if (options.dryRun) return report(context, options, removals, unsurveyed, false)
  if (!options.yes && !options.keepImage) await confirmLastCopies(session, removals)
  const request = removalRequest(options, removals, known, nowMs)
  await withoutInterruption(session, async (steady) => {
    const targets = pods.filter(({ node }) => surveys.results.has(node) && isChosen(node))
    const { missed } = await callOnNodes(steady, targets, 'delete', request)
    const ended = request.ended.map(({ entry }) => entry)
    const isRecorded = options.node === undefined && (await record(steady, recorded, ended))
    report(context, options, removals, [...unsurveyed, ...missed].sort(), isRecorded)
  })
}

/** @throws StarlingError INSTALL_FAILED unless the operator agrees to lose these imports */
async function confirmLastCopies(
  { tools, context }: PluginSession,
  removals: readonly ImageRemoval[],
): Promise<void> {
  const lost = removals.filter(({ isLastCopy, isEnded }) => isLastCopy || isEnded)
  for (const { image, nodes } of lost)
    context.note(
      printable(
        `${image} was imported, and its last copies are on ${listSome(nodes) || 'unreachable nodes'}`,
      ),
    )
  if (lost.length === 0 || (await confirm('Delete them?', tools.signal))) return
  const hint = process.stdin.isTTY ? undefined : 'add --yes to delete the last copy of an import'
  throw new StarlingError('INSTALL_FAILED', 'nothing was removed', { hint })
}

/** Prints the result. The command fails if an image was not found, or may remain on a node. */
function report(
  context: CliContext,
  options: RemoveOptions,
  removals: readonly ImageRemoval[],
  missed: readonly string[],
  isRecorded: boolean,
): void {
  const images = removals.map(({ image, nodes, kept, files }) => ({
    image,
    nodes: nodes.filter((node) => !missed.includes(node)),
    kept,
    files,
  }))
  const rows = images.flatMap(({ image, nodes }) => nodes.map((node) => [image, node]))
  const [done, planned] = options.keepImage
    ? ['unpinned on', 'would unpin on']
    : ['removed from', 'would remove from']
  const header = ['image', options.dryRun ? planned : done]
  print(context, options.output, { images, missed }, () =>
    rows.length === 0 ? '' : formatTable(header, rows),
  )
  const warn = (line: string) => context.note(printable(`warning: ${line}`))
  const fail = (line: string) => {
    context.note(printable(`starling: ${line}`))
    context.setExitCode(exitCodes.failed)
  }
  for (const { image, nodes, kept, files, isImport, isEnded } of removals) {
    if (kept.length > 0) warn(`${image} stays on ${listSome(kept)}, because another tool has pinned it`)
    for (const { node, file } of files) warn(`${file} on ${node} would restore ${image}; delete that file`)
    if (isImport && !isEnded)
      warn(`the cluster restores the copies of ${image}; omit --node to end its import`)
    if (nodes.length > 0 || isEnded) continue
    if (kept.length > 0) context.setExitCode(exitCodes.failed)
    else
      fail(
        `${options.allBuilds ? searchedName(image, options.args) : image} is not on ${options.node ?? 'any reachable node'}; list the holders with ${advice.plugin('images')}`,
      )
  }
  if (missed.length === 0) return
  const isFinal = isRecorded && removals.every(({ isEnded }) => isEnded)
  const outlook = isFinal ? ' until Starling runs there again' : '; repeat the command later'
  fail(`could not reach ${missed.join(', ')}, where a copy may remain${outlook}`)
}
