import { setTimeout as delay } from 'node:timers/promises'
import type { Command } from 'commander'
import type { DrainView } from '../../../base/core/ops-view.ts'
import { type CliContext, examples, exitCodes } from '../context.ts'
import { addNodeOptions, findNode, type NodeOptions } from '../find-node.ts'
import { formatFacts, type OutputFormat, outputOption, print, printable } from '../output.ts'
import { number, runOrder, spreadAnswerMs } from './spread.ts'

const lookMs = 500
const maxLooks = 6

interface Options extends NodeOptions {
  readonly copy?: boolean
  readonly private?: boolean
  readonly authority?: string
  readonly maxDisk?: number
  readonly output: OutputFormat
}

/** `starling drain-check` */
export function addDrainCheckCommand(program: Command, context: CliContext): void {
  addNodeOptions(program.command('drain-check'))
    .description(
      'List the content that the cluster would lose with a node, because no other live node holds it.',
    )
    .argument('<node>', 'node name or peer ID')
    .option('--copy', 'first copy the affected images to other nodes')
    .option(
      '--private',
      'with --copy, include private images; every pod on the target nodes can then use them',
    )
    .option(
      '--authority <dir>',
      'with --copy, the cluster CA directory; needed if the local node is not a server',
    )
    .option(
      '--max-disk <percent>',
      'with --copy, maximum disk usage of a target node (default: evictionPercent - 5)',
      number,
    )
    .addOption(outputOption())
    .addHelpText(
      'after',
      `${examples(
        ['starling drain-check node-3', 'Check node-3 before draining it'],
        ['starling drain-check node-3 --copy', 'Copy the images that only node-3 holds'],
      )}\n\nExits with code 1 if content would be lost.`,
    )
    .action(async (node: string, options: Options) => {
      const asked = await findNode(options)
      let view = await asked.drainCheck(node)
      if (options.copy === true && view.imagesCount > 0) {
        await copyToOtherNodes(view, options, context)
        // The catalog needs a moment to learn about the new copies.
        for (let looks = 0; looks < maxLooks && view.imagesCount > 0; looks++) {
          await delay(lookMs)
          view = await asked.drainCheck(node)
        }
      }
      print(context, options.output, view, drainText)
      // After --copy, the cluster pins the new copy of an import once the node is gone.
      if (
        view.onlyThereCount + view.imagesCount > 0 ||
        (view.code === 'something-lost' && options.copy !== true)
      )
        context.setExitCode(exitCodes.failed)
    })
}

/** Maximum number of images in one spread order. */
const imagesPerOrder = 100

/** Copies by digest, because the tag may have moved or been deleted in the registry. */
async function copyToOtherNodes(
  { peerId, copyAs }: DrainView,
  { private: isPrivate, authority, maxDisk, ...options }: Options,
  context: CliContext,
): Promise<void> {
  const node = await findNode(options, spreadAnswerMs)
  for (let at = 0; at < copyAs.length; at += imagesPerOrder) {
    const part = copyAs.slice(at, at + imagesPerOrder)
    const order = {
      images: part,
      assignTags: true,
      copies: 1,
      except: [peerId],
      private: isPrivate,
      authority,
      maxDiskPercent: maxDisk,
    }
    const view = await runOrder(node, order, context)
    for (const { name, reason } of view.images)
      if (reason !== null) context.note(printable(`${name}: ${reason}`))
  }
}

function drainText(view: DrainView): string {
  const more = view.imagesCount - view.images.length
  return formatFacts([
    ['node', `${view.name} (${view.state})`],
    ['peer id', view.peerId],
    ['verdict', view.verdict],
    ['digests', `${view.digests} (${view.onlyThereCount} only on this node)`],
    ['images', [...view.images, ...(more > 0 ? [`and ${more} more`] : [])]],
  ])
}
