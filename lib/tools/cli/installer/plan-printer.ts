import type { ClusterInstallOptions } from '../../cluster-installer/install.ts'
import type { InstallerSession } from '../../cluster-installer/session.ts'
import type { CliContext } from '../context.ts'
import { printable } from '../output.ts'
import { containerdEditsText, manualStepsText } from './containerd-text.ts'
import { planText, valuesText } from './text.ts'

/** Prints the operator's own steps before the plan. A plan that cannot be applied is omitted, because it would bury those steps. */
export function planPrinter(
  { report, tools }: InstallerSession,
  context: CliContext,
  printsValues: boolean,
): ClusterInstallOptions['showPlan'] {
  return (plan, facts, pods) => {
    for (const line of pods.warnings) context.note(printable(line))
    report('')
    const edits = containerdEditsText(facts.inspections, plan.distribution)
    if (edits !== '') report(edits)
    if (plan.problems.length > 0) return
    const steps = manualStepsText(plan, facts)
    if (steps !== '') report(steps)
    report(planText(plan, facts, pods, tools.namespace))
    if (printsValues) context.write(valuesText(plan.values))
  }
}
