import { setTimeout as pause } from 'node:timers/promises'
import { type Command, Option } from 'commander'
import type { OpsClient } from '../../../adapters/ops-client/client.ts'
import type { EventView } from '../../../base/core/activity-view.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import { isRoutineMiss } from '../../../base/core/request-reason.ts'
import { type CliContext, examples } from '../context.ts'
import { addNodeOptions, findNode, type NodeOptions } from '../find-node.ts'
import { jsonLine, printable } from '../output.ts'
import { type Paint, painted } from '../terminal.ts'

interface Options extends NodeOptions {
  readonly follow?: boolean
  readonly output: 'table' | 'json'
}

const retryMs = 1000

const paints: Readonly<Partial<Record<EventView['code'], Paint>>> = {
  died: 'red',
  broken: 'red',
  missed: 'yellow',
  raised: 'yellow',
  cleared: 'green',
  returned: 'green',
}

/** `starling events` */
export function addEventsCommand(program: Command, context: CliContext): void {
  addNodeOptions(program.command('events'))
    .description(
      "Show the local node's membership changes, image changes, pulls and warnings. The node retains the last 1000 events.",
    )
    .option('-f, --follow', 'stream new events until interrupted')
    .addOption(
      new Option('-o, --output <format>', 'output format; json prints one object per line')
        .choices(['table', 'json'])
        .default('table'),
    )
    .addHelpText(
      'after',
      examples(
        ['starling events --follow', 'Watch events'],
        [`starling events --output json | jq 'select(.kind == "warning")'`, 'Show only warnings'],
      ),
    )
    .action(async (options: Options) => {
      const node = await findNode(options)
      const show = (event: EventView) => context.write(eventLine(event, options.output))
      if (options.follow === true) await follow(node, context, show)
      else for await (const event of node.events({ after: 0, follow: false })) show(event)
    })
}

function eventLine(event: EventView, output: Options['output']): string {
  if (output === 'json') return jsonLine(event)
  const { at, kind, code, reasonCode, text } = event
  const paint = code === 'missed' && isRoutineMiss(reasonCode) ? undefined : paints[code]
  return `${at}  ${painted(paint, kind.padEnd(7))}  ${printable(text)}\n`
}

/** Streams events and reconnects indefinitely. Only the first connection failure is thrown. */
async function follow(
  node: OpsClient,
  context: CliContext,
  show: (event: EventView) => void,
): Promise<never> {
  let { startedAt } = await node.status()
  let lastId = 0
  for (;;) {
    let why = 'the event stream ended'
    try {
      for await (const event of node.events({ after: lastId })) {
        lastId = event.id
        show(event)
      }
    } catch (error) {
      if (!(error instanceof StarlingError)) throw error
      why = error.format()
    }
    context.note(`disconnected from the node: ${printable(why)}; reconnecting`)
    const back = await waitForNode(node)
    // Event IDs start over when the node restarts.
    if (back !== startedAt) lastId = 0
    startedAt = back
    context.note('reconnected to the node')
  }
}

/** Waits until the node responds, and returns its start time. */
async function waitForNode(node: OpsClient): Promise<string> {
  for (;;) {
    await pause(retryMs)
    try {
      return (await node.status()).startedAt
    } catch (error) {
      if (!(error instanceof StarlingError)) throw error
    }
  }
}
