import { setTimeout as pause } from 'node:timers/promises'
import type { Command } from 'commander'
import type { OpsClient } from '../../../adapters/ops-client/client.ts'
import type { RotationRow } from '../../../cluster/supervisor/rotation-admin.ts'
import { type CliContext, examples } from '../context.ts'
import { addNodeOptions, findNode, type NodeOptions } from '../find-node.ts'
import { formatFacts, listSome, type OutputFormat, outputOption, print } from '../output.ts'

const pollMs = 500

interface Options extends NodeOptions {
  readonly abort?: boolean
  readonly continue?: boolean
  readonly wait: boolean
}

/** `starling trust rotate-psk|rotate-ca|rotation` */
export function addRotationCommands(trust: Command, context: CliContext): void {
  const kinds = [
    ['rotate-psk', 'Rotate the pre-shared key', 'Rotate the pre-shared key without downtime.'],
    [
      'rotate-ca',
      'Rotate both certificate authorities',
      'Rotate both CAs without downtime and issue new certificates to every node.',
    ],
  ] as const
  for (const [name, summary, description] of kinds) {
    addNodeOptions(trust.command(name))
      .summary(summary)
      .description(`${description} Each stage waits for all live nodes. Run this command on a server.`)
      .option('--abort', 'roll back the rotation in progress')
      .option('--continue', 'resume on this server if the coordinating server is down')
      .option('--no-wait', 'return without waiting for the rotation to finish')
      .addHelpText(
        'after',
        examples(
          [`starling trust ${name}`, 'Start a rotation and wait for it to finish'],
          [`starling trust ${name} --abort`, 'Roll back a stalled rotation'],
        ),
      )
      .action(async (options: Options) => {
        const action =
          options.abort === true ? 'rotation-abort' : options.continue === true ? 'rotation-continue' : name
        await followRotation(await findNode(options), context, action, options.wait)
      })
  }

  addNodeOptions(trust.command('rotation'))
    .summary('Show the progress of a key rotation')
    .description(
      'Show the stage of the current rotation and the nodes that it is waiting for. Run this command on a server.',
    )
    .addOption(outputOption())
    .addHelpText('after', examples(['starling trust rotation', 'Check whether a rotation is in progress']))
    .action(async (options: NodeOptions & { output: OutputFormat }) => {
      const row = await (await findNode(options)).admin<RotationRow | null>('rotation-show')
      print(context, options.output, row, rotationText)
    })
}

/** Starts, resumes or aborts a rotation, and prints each stage until it finishes. */
export async function followRotation(
  server: OpsClient,
  context: CliContext,
  action: string,
  wait = true,
): Promise<void> {
  let row = await server.admin<RotationRow | null>(action)
  let lastLine = ''
  while (row !== null) {
    const line = stageText(row)
    if (line !== lastLine) context.note(line)
    lastLine = line
    if (!wait) return
    await pause(pollMs)
    row = await server.admin<RotationRow | null>('rotation-show')
  }
  context.write('the rotation has finished on all live nodes\n')
}

/** Describes the rotation stage and any pending nodes in one line. */
export function stageText({
  kind,
  stage,
  back,
  waitingFor = [],
}: Pick<RotationRow, 'kind' | 'stage' | 'back'> & Partial<RotationRow>): string {
  const what = kind === 'psk' ? 'pre-shared key' : 'CA'
  const where = back
    ? 'rolling back'
    : stage === 'spread'
      ? 'distributing the new key'
      : 'switching to the new key'
  const who = waitingFor.length === 0 ? '' : `; waiting for ${listSome(waitingFor)}`
  return `${what}: ${where}${who}`
}

function rotationText(row: RotationRow | null): string {
  if (row === null) return 'no rotation is in progress\n'
  return formatFacts([
    ['rotation', stageText(row)],
    ['since', row.startedAt],
    ['coordinator', row.conductor],
    ['waiting for', row.waitingFor.length === 0 ? 'none' : [...row.waitingFor]],
  ])
}
