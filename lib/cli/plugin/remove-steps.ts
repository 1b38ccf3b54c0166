// The steps of `kubectl starling remove`, in the order in which the plugin runs them.

import { isDigest } from '../../core/digest.ts'
import { formatMessage, StepInput } from '../../import/cluster/messages.ts'
import { withImportLock } from '../../import/lock.ts'
import { digestsOf, planRemoval, selectedBy } from '../../import/name-plan.ts'
import { findHoldings, removeImage } from '../../import/remove.ts'
import { exitCodes } from '../context.ts'
import { readImageName } from '../image-arguments.ts'
import { formatTable, listSome, print, printable } from '../output.ts'
import type { StepCall } from './step.ts'

export const removeSteps = { check, survey, plan, commit, report }

const imagesOf = ({ args }: StepCall) => [...new Set(args.map(readImageName))]

/** On one node: rejects invalid arguments, so that the error appears only once. */
async function check(call: StepCall): Promise<void> {
  imagesOf(call)
}

/** On every node: reports its names of the images. */
async function survey(call: StepCall): Promise<void> {
  for (const image of imagesOf(call))
    for (const holding of await findHoldings(call.config, image))
      call.context.write(formatMessage('holding', holding))
}

/** On one node: names the holders, and requests a confirmation if an import would be lost. */
async function plan(call: StepCall): Promise<void> {
  const { options, context } = call
  for (const { image, digests, nodes, isLastCopy } of removals(call, await StepInput.read(call.stdin))) {
    context.write(formatMessage('removal', { image, digests }))
    for (const node of nodes) context.write(`release ${node}\n`)
    if (!isLastCopy || options.yes) continue
    context.note(`${image} was imported, and its last copies are on ${listSome(nodes)}`)
    context.write('confirm\n')
  }
}

/** On each holder: removes the images that the operator specified. */
async function commit(call: StepCall): Promise<void> {
  const { config, context, options } = call
  const planned = (await StepInput.read(call.stdin)).all('removal')
  if (options.dryRun || (options.node ?? config.node.name) !== config.node.name) return
  const onWait = () => context.note(`waiting for an import on ${config.node.name}`)
  await withImportLock(config.dataDir, { onWait }, async () => {
    for (const image of imagesOf(call))
      await removeImage(config, image, planned.find((one) => one.image === image)?.digests)
  })
}

/** On one node: prints the result. It fails if an image was not found, or may remain on a node. */
async function report(call: StepCall): Promise<void> {
  const { options, context } = call
  const input = await StepInput.read(call.stdin)
  const missed = input
    .from('failed')
    .flatMap(([node]) => ((options.node ?? node) === node ? [node] : []))
    .sort()
  const found = removals(call, input)
  const images = found.map(({ image, nodes, files }) => ({
    image,
    nodes: nodes.filter((node) => !missed.includes(node)),
    files,
  }))
  const rows = images.flatMap(({ image, nodes }) => nodes.map((node) => [image, node]))
  const header = ['image', options.dryRun ? 'would remove from' : 'removed from']
  print(context, options.output, { images, missed }, () =>
    rows.length === 0 ? '' : formatTable(header, rows),
  )
  const fail = (line: string) => {
    context.note(`starling: ${line}`)
    context.setExitCode(exitCodes.failed)
  }
  for (const { image, nodes, files } of found) {
    for (const { node, file } of files)
      context.note(printable(`warning: ${file} on ${node} would restore ${image}; delete that file`))
    if (nodes.length === 0)
      fail(
        `${image} is not on ${options.node ?? 'any reachable node'}; kubectl starling images lists the holders`,
      )
  }
  if (missed.length > 0)
    fail(`could not reach ${missed.join(', ')}, where a copy may remain; repeat the command later`)
}

function removals(call: StepCall, input: StepInput) {
  const reported = input.from('holding').map(([node, holding]) => ({ ...holding, node }))
  const isChosen = ({ node }: { node: string }) => (call.options.node ?? node) === node
  return imagesOf(call).map((image) => {
    const holdings = reported.filter((holding) => holding.image === image)
    const named = holdings.filter(({ stored }) => selectedBy(image, stored).length > 0)
    const digests = [
      ...new Set(named.flatMap(({ stored }) => selectedBy(image, stored).flatMap(digestsOf))),
    ].filter(isDigest)
    const chosen = holdings.filter(isChosen)
    const holders = chosen.filter(({ stored }) => planRemoval(image, stored, digests).remove.length > 0)
    // Copies that pods have pulled do not count, because the kubelet may delete them.
    const imports = named.filter(({ isImport }) => isImport)
    return {
      image,
      digests,
      nodes: [...new Set(holders.map(({ node }) => node))].sort(),
      isLastCopy: imports.length > 0 && imports.every(isChosen),
      files: chosen.flatMap(({ node, files }) => files.map((file) => ({ node, file }))),
    }
  })
}
