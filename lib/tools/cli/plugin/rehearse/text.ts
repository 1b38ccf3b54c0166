import { bypassedCode } from '../../../../base/core/rehearsal.ts'
import { formatSize } from '../../../../base/core/units.ts'
import { counted, formatTable, listSome, printable } from '../../output.ts'
import { type RehearsalReport, unrehearsedCode, type WorkloadResult } from './plan/report.ts'
import { titleOf } from './plan/workloads.ts'

/** One row for each workload that would fail or is unknown, with a further line for each further problem. */
export function rehearsalText({ workloads, nodes, starts, fails, unknown, data }: RehearsalReport): string {
  const rows = workloads.flatMap(rowsOf)
  // A fault of a node concerns most workloads, so it is explained once.
  const ofNodes = (wanted: string, field: 'reason' | 'fix') => {
    const problems = workloads.flatMap(({ problems }) => problems.filter(({ code }) => code === wanted))
    return Array.from(
      Map.groupBy(problems, (problem) => problem[field]),
      ([text, same]) => `${listSome([...new Set(same.flatMap(({ nodes }) => nodes))].sort())}: ${text}`,
    )
  }
  const unplaced = workloads.filter(({ eligibleNodes }) => eligibleNodes === 0).map(titleOf)
  const lines = [
    ...ofNodes(bypassedCode, 'fix').map((text) => `On ${text}`),
    ...ofNodes(unrehearsedCode, 'reason').map((text) => `Not rehearsed on ${text}`),
    ...(unplaced.length > 0 ? [`No node is eligible for ${listSome(unplaced)}`] : []),
    ...(data?.corrupt ?? []).map(({ digest, nodes }) => `${digest} is corrupt on ${listSome(nodes)}`),
    ...(data ? [`Read ${counted(data.blobs, 'blob')}, ${formatSize(data.sizeBytes)}`] : []),
    `${counted(starts + fails + unknown, 'workload')} on ${counted(nodes, 'node')}: ${starts} would start, ${fails} would fail, ${unknown} unknown`,
  ]
  const header = ['workload', 'result', 'nodes', 'reason and fix']
  const table = rows.length > 0 ? `${formatTable(header, rows, { wrap: true })}\n` : ''
  return `${table}${lines.map(printable).join('\n')}\n`
}

function rowsOf(workload: WorkloadResult): string[][] {
  return workload.problems
    .filter(({ code }) => code !== unrehearsedCode)
    .map(({ outcome, code, nodes, image, reason, fix }, index) => [
      index === 0 ? titleOf(workload) : '',
      outcome,
      listSome(nodes),
      code === bypassedCode ? `${image}: ${reason}; see below` : `${image}: ${reason}. Fix: ${fix}`,
    ])
}
