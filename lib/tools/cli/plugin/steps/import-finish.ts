import { keyOf } from '../../../../base/archive/import-entries.ts'
import { StarlingError } from '../../../../base/core/errors.ts'
import { withWriter } from '../../../../images/copies/writer.ts'
import { discardStaged } from '../../../../images/import/cluster/stage.ts'
import { pinWarning, pullWarnings } from '../../../../images/import/sharing.ts'
import { awaitBuilds, awaitOwnPart } from './import-progress.ts'
import type { PodStep } from './step.ts'

export const finishImport: PodStep<'finish'> = async ({ id, placed, missed }, call) => {
  const { config } = call
  const unsupportedPins = await pinWarning(config.store)
  const { failure } = await awaitOwnPart(call, placed)
  if (failure !== undefined) throw new StarlingError('NOT_FOUND', failure)
  // If a chosen node has failed, another one takes its copy.
  const states = await awaitBuilds(call, placed, ({ build, pinned, isPending }, nodes) => {
    const expected = build.copies === 'all' ? nodes.filter((node) => !missed.includes(node)) : nodes
    return !isPending && pinned.length >= expected.length
  })
  if (states.every(({ pinned }) => pinned.length > 0))
    await withWriter(config.store, (writer) => discardStaged(writer, id))
  const shared = placed.flatMap(({ build }) => (build.via === undefined ? build.name : []))
  return {
    pinned: placed.map(
      ({ build }) => states.find((state) => keyOf(state.build) === keyOf(build))?.pinned ?? null,
    ),
    // Peers resolve an imported `latest` regardless of the setting.
    warnings: [...pullWarnings(shared, { ...config, shareLatest: true }), unsupportedPins].filter(
      (one) => one !== undefined,
    ),
  }
}
