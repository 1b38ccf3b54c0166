import { keyOf } from '../../../base/archive/import-entries.ts'
import { advice } from '../../../base/core/advice.ts'
import { someOf } from '../../../base/core/some-of.ts'
import { withWriter } from '../../../images/copies/writer.ts'
import { StepInput } from '../../../images/import/cluster/messages.ts'
import { discardStaged } from '../../../images/import/cluster/stage.ts'
import { pinWarning, pullWarnings } from '../../../images/import/sharing.ts'
import { exitCodes } from '../context.ts'
import { formatTable, listSome, print, printable } from '../output.ts'
import { awaitBuilds, awaitOwnPart, placedBuilds } from './import-progress.ts'
import type { StepCall } from './step.ts'

/** On the receiving node: waits for the copies, and prints the result. An outdated node fails the import, and an offline one only with `--copies all`. */
export async function reportImport(call: StepCall): Promise<void> {
  const { config, options, context } = call
  const unsupportedPins = await pinWarning(config.store)
  const input = await StepInput.read(call.stdin)
  const placed = placedBuilds(input)
  const missed = input.nodes('failed', 'apply').sort()
  const { error } = await awaitOwnPart(call, placed)
  if (error !== undefined) throw error
  // If a chosen node has failed, another one takes its copy.
  const states = await awaitBuilds(call, placed, ({ build, pinned, isPending }, nodes) => {
    const expected = build.copies === 'all' ? nodes.filter((node) => !missed.includes(node)) : nodes
    return !isPending && pinned.length >= expected.length
  })
  if (states.every(({ pinned }) => pinned.length > 0))
    await withWriter(config.store, (writer) => discardStaged(writer, options.id))

  const warnings: (string | undefined)[] = []
  const reports = input.from('outdated')
  const images = placed.map(({ build, nodes: chosen }) => {
    const { name, digest, copies } = build
    const pinned = states.find((state) => keyOf(state.build) === keyOf(build))?.pinned
    const nodes = chosen.every((node) => pinned?.includes(node)) ? chosen : (pinned ?? [])
    if (pinned === undefined) warnings.push(`a later import or removal has replaced this build of ${name}`)
    else if (nodes.length < Number(copies))
      warnings.push(`${name} has only ${nodes.length} of ${copies} copies`)
    if (nodes.length < chosen.length) context.setExitCode(exitCodes.failed)
    const outdated = reports.flatMap(([node, image]) => (image === name ? node : [])).sort()
    if (outdated.length > 0) {
      context.note(printable(`starling: ${name} still names another build on ${someOf(outdated, 10)}`))
      context.setExitCode(exitCodes.failed)
    }
    if (missed.length > 0) {
      const outlook =
        input.nodes('failed', 'record').length === 0
          ? 'it is applied there as soon as possible'
          : `later, run: ${advice.plugin('import --repair')}`
      warnings.push(`the import of ${name} is incomplete on ${someOf(missed, 10)}; ${outlook}`)
    }
    return { name, digest, nodes }
  })
  const rows = images.map(({ name, digest, nodes }) => [name, digest, listSome(nodes)])
  print(context, options.output, { images, missed }, () =>
    rows.length === 0
      ? 'the ConfigMap lacked no import\n'
      : formatTable(['image', 'digest', 'pinned on'], rows),
  )

  const shared = placed.flatMap(({ build }) => (build.via === undefined ? build.name : []))
  // Peers resolve an imported `latest` regardless of the setting.
  warnings.push(...pullWarnings(shared, { ...config, shareLatest: true }), unsupportedPins)
  for (const warning of new Set(warnings))
    if (warning !== undefined) context.note(printable(`warning: ${warning}`))
  if (options.repair === true && input.nodes('failed', 'record').length > 0)
    context.setExitCode(exitCodes.failed)
  if (missed.length > 0 && options.copies === 'all') context.setExitCode(exitCodes.failed)
}
