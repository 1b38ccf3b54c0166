// The steps of `kubectl starling import`, in the order in which the plugin runs them.

import { spareBytes } from '../../../base/core/disk-space.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import { importsClient } from '../../../images/import/cluster/client.ts'
import { formatMessage, StepInput } from '../../../images/import/cluster/messages.ts'
import type { SurveyedNode } from '../../../images/import/desired/placement.ts'
import { awaitOwnPart, declarePlaced, placedBuilds } from './import-progress.ts'
import type { StepCall } from './step.ts'

/** A node with this much space receives an archive of unknown or compressed size, even if another node has more. */
const ampleBytes = 10 * 2 ** 30

// Each step is a process of its own, so it loads only its own code.
export const importSteps = {
  prepare,
  receive: async (call: StepCall) => (await import('./import-staging.ts')).receive(call),
  plan: async (call: StepCall) => (await import('./import-plan.ts')).planImport(call),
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
  if (options.repair === true && (options.copies ?? options.maxDisk) !== undefined) {
    const hint = 'for example --repair app:dev --copies 3'
    throw new StarlingError('USAGE', '--copies and --max-disk need an image after --repair', { hint })
  }
  const node = importsClient(config.ops.socket)
  const spare = ({ disk }: Pick<SurveyedNode, 'disk'>) =>
    spareBytes(disk, options.maxDisk ?? config.diskLimits.admit)
  if (args.length === 0 || spare({ disk: await node.disk() }) >= ampleBytes + (options.size ?? 0)) return
  const [best] = (await node.survey([])).sort(
    (a, b) => spare(b) - spare(a) || (b.disk?.freeBytes ?? 0) - (a.disk?.freeBytes ?? 0),
  )
  if (best !== undefined) context.write(`receiver ${best.name}\n`)
}

/** On every other node: declares the entries, and waits until the node has applied them. */
async function apply(call: StepCall): Promise<void> {
  const placed = placedBuilds(await StepInput.read(call.stdin))
  await declarePlaced(call, placed)
  const { outdated, error } = await awaitOwnPart(call, placed)
  for (const name of outdated) call.context.write(formatMessage('outdated', name))
  if (error !== undefined) throw error
}
