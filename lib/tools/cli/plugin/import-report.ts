import { advice } from '../../../base/core/advice.ts'
import { someOf } from '../../../base/core/some-of.ts'
import { type CliContext, exitCodes } from '../context.ts'
import { formatTable, listSome, type OutputFormat, print, printable } from '../output.ts'
import type { ImportChoices, PlacedBuild, StepResult } from './steps/protocol.ts'

export interface ImportOutcome extends StepResult<'finish'> {
  readonly placed: readonly PlacedBuild[]
  readonly applied: ReadonlyMap<string, StepResult<'apply'>>
  /** The nodes that have not applied the import. */
  readonly missed: readonly string[]
  readonly isRecorded: boolean
}

/** Prints the result of an import. An outdated node fails it, and an offline one only with `--copies all`. */
export function reportImport(
  context: CliContext,
  outcome: ImportOutcome,
  options: ImportChoices & { readonly output: OutputFormat },
): void {
  const { placed, applied, missed, isRecorded } = outcome
  const warnings: string[] = []
  const images = placed.map(({ build, nodes: chosen }, index) => {
    const { name, digest, copies } = build
    const pinned = outcome.pinned[index] ?? undefined
    const nodes = chosen.every((node) => pinned?.includes(node)) ? chosen : (pinned ?? [])
    if (pinned === undefined) warnings.push(`a later import or removal has replaced this build of ${name}`)
    else if (nodes.length < Number(copies))
      warnings.push(`${name} has only ${nodes.length} of ${copies} copies`)
    if (nodes.length < chosen.length) context.setExitCode(exitCodes.failed)
    const outdated = [...applied]
      .flatMap(([node, result]) => (result.outdated.includes(name) ? node : []))
      .sort()
    if (outdated.length > 0) {
      context.note(printable(`starling: ${name} still names another build on ${someOf(outdated, 10)}`))
      context.setExitCode(exitCodes.failed)
    }
    if (missed.length > 0) {
      const outlook = isRecorded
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
  for (const warning of new Set([...warnings, ...outcome.warnings]))
    context.note(printable(`warning: ${warning}`))
  if (options.repair === true && !isRecorded) context.setExitCode(exitCodes.failed)
  if (missed.length > 0 && options.copies === 'all') context.setExitCode(exitCodes.failed)
}
