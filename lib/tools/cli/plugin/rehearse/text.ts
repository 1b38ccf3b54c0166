import { bypassedCode } from '../../../../base/core/rehearsal.ts'
import { formatSize } from '../../../../base/core/units.ts'
import { counted, formatTable, listSome, printable } from '../../output.ts'
import {
  countOutcomes,
  type OutcomeCounts,
  obstacleOutcomes,
  podlessCodes,
  type RehearsalReport,
  unrehearsedCode,
  type WorkloadResult,
} from './plan/report.ts'
import { titleOf } from './plan/workloads.ts'

type WorkloadProblem = WorkloadResult['problems'][number]

const nodeCodes = new Set([bypassedCode, unrehearsedCode, ...Object.values(podlessCodes)])
const outcomeLabels = { fails: 'would fail', unknown: 'unknown', unchecked: 'not checked' }

const isOfNode = ({ code }: WorkloadProblem) => nodeCodes.has(code)
/** A problem of a node or of the settings concerns most workloads, and a row for each would bury the other findings. */
const isShared = (problem: WorkloadProblem) => isOfNode(problem) || problem.outcome === 'unchecked'
const nodesOf = (problems: readonly WorkloadProblem[]) =>
  [...new Set(problems.flatMap(({ nodes }) => nodes))].sort()

/** Prints a row for each problem of a single workload, a paragraph for each shared problem, and the totals. */
export function rehearsalText(report: RehearsalReport): string {
  const rows = report.workloads.flatMap(rowsOf)
  const header = ['workload', 'result', 'nodes', 'reason and fix']
  const paragraphs = [...sharedParagraphs(report.workloads), summaryLines(report)]
  return [
    ...(rows.length > 0 ? [formatTable(header, rows, { wrap: true })] : []),
    ...paragraphs.map((lines) => `${lines.map(printable).join('\n')}\n`),
  ].join('\n')
}

function rowsOf(workload: WorkloadResult): string[][] {
  return workload.problems
    .filter((problem) => !isShared(problem))
    .map(({ outcome, nodes, image, reason, fix }, index) => [
      index === 0 ? titleOf(workload) : '',
      outcome,
      listSome(nodes),
      `${image}: ${reason}. Fix: ${fix}`,
    ])
}

function sharedParagraphs(workloads: readonly WorkloadResult[]): string[][] {
  const shared = workloads.flatMap((workload) =>
    workload.problems.filter(isShared).map((problem) => ({ ...problem, title: titleOf(workload) })),
  )
  return Array.from(Map.groupBy(shared, ({ reason, fix }) => `${reason}\n${fix}`).values(), (same) => [
    `${listSome(nodesOf(same))}: ${same[0]?.reason}`,
    ...obstacleOutcomes.flatMap((wanted) => {
      const titles = new Set(same.flatMap(({ outcome, title }) => (outcome === wanted ? title : [])))
      return titles.size > 0 ? `  ${outcomeLabels[wanted]}: ${listSome([...titles])}` : []
    }),
    `  fix: ${same[0]?.fix}`,
  ])
}

function summaryLines({ workloads, nodes, data, ...counts }: RehearsalReport): string[] {
  const unplaced = workloads.filter(({ eligibleNodes }) => eligibleNodes === 0).map(titleOf)
  const faulty = nodesOf(workloads.flatMap(({ problems }) => problems.filter(isOfNode)))
  const others = workloads.flatMap(outcomeOnOtherNodes)
  return [
    ...(unplaced.length > 0 ? [`No node is eligible for ${listSome(unplaced)}`] : []),
    ...(data?.corrupt ?? []).map(({ digest, nodes }) => `${digest} is corrupt on ${listSome(nodes)}`),
    ...(data ? [`Read ${counted(data.blobs, 'blob')}, ${formatSize(data.sizeBytes)}`] : []),
    `${counted(workloads.length - unplaced.length, 'workload')} on ${counted(nodes, 'node')}: ${countsText(counts)}`,
    ...(faulty.length > 0 && others.length > 0
      ? [`Apart from the problems of ${listSome(faulty)}: ${countsText(countOutcomes(others))}`]
      : []),
  ]
}

/** Empty if each of the workload's nodes has a problem of its own. */
function outcomeOnOtherNodes({ problems, eligibleNodes }: WorkloadResult): WorkloadResult['outcome'][] {
  if (nodesOf(problems.filter(isOfNode)).length === eligibleNodes) return []
  return [problems.find((problem) => !isOfNode(problem))?.outcome ?? 'starts']
}

const countsText = ({ starts, fails, unknown, unchecked }: OutcomeCounts) =>
  `${starts} would start, ${fails} would fail, ${unknown} unknown${unchecked > 0 ? `, ${unchecked} not checked` : ''}`
