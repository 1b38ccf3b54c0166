// Decides which nodes get Starling. A node that cannot use the mirror is skipped, so that it does not block the others.

import type { InstallFacts, InstallFinding, InstallPlan } from './facts.ts'
import { isExcludedByLabel, selectedNodes, unsupportedNodes } from './node-support.ts'
import type { ChartValues } from './values.ts'

/** The problems that would make a working pod fail after the upgrade. */
const breakingCodes = [
  'IMAGE_UNAVAILABLE',
  'IMAGE_VERSION',
  'PATHS_DIFFER',
  'PATH_MISSING',
  'PORT_UNAVAILABLE',
]

export interface NodeSelection
  extends Pick<InstallPlan, 'usableNodes' | 'unusableNodes' | 'excusedNodes' | 'problems' | 'warnings'> {
  /** The chart's value `skippedNodes`. */
  readonly skippedNodes: readonly string[]
}

/**
 * Skips each node that has a problem, and stops only if no node is left. A node that runs Starling is never skipped, because it may hold
 * the only copy of an import. The upgrade stops if it would break that node.
 * @param inspected the problems from the inspection
 */
export function selectNodes(
  facts: InstallFacts,
  effective: ChartValues,
  inspected: readonly InstallFinding[],
): NodeSelection {
  const byLabel = facts.nodes.flatMap((node) => (isExcludedByLabel(node, effective) ? node.name : []))
  const runsStarling = ({ node = '' }: InstallFinding) =>
    facts.ownPorts.has(node) && !facts.neverStarted?.has(node) && !byLabel.includes(node)
  const unsupported = unsupportedNodes(facts, effective)
  const failing = new Set([...unsupported, ...inspected].flatMap(({ node }) => node ?? []))
  const healthy = new Set(facts.inspections.keys()).difference(failing)
  const isBreaking = inspected.some((one) => runsStarling(one) && breakingCodes.includes(one.code))
  const hasNoCandidate = unsupported.length === selectedNodes(facts, effective).length
  const stopping = isBreaking || healthy.size === 0 ? inspected : []
  const problems = healthy.size === 0 && hasNoCandidate ? [...unsupported, ...stopping] : stopping
  const tolerated = [...unsupported, ...inspected].filter((one) => !problems.includes(one))
  // A pod works on an unsupported platform, but not with another runtime or without its image.
  const excused = tolerated.filter(
    (one) => runsStarling(one) && (inspected.includes(one) || one.code === 'PLATFORM_UNSUPPORTED'),
  )
  const skipped = tolerated.filter((one) => !excused.includes(one))
  // A node that this run could not inspect, such as one that is off, keeps its earlier result.
  const earlier = (facts.release?.values.skippedNodes ?? []).filter(
    (name) => healthy.size > 0 && !healthy.has(name) && facts.nodes.some((node) => node.name === name),
  )
  const given = [facts.given.skippedNodes ?? []].flat()
  const names = new Set([...skipped.flatMap(({ node }) => node ?? []), ...earlier, ...given])
  return {
    skippedNodes: [...names.difference(new Set(byLabel))].sort(),
    excusedNodes: [...new Set(excused.flatMap(({ node }) => node ?? []))],
    usableNodes: [...healthy],
    unusableNodes: [...failing].sort(),
    problems,
    warnings: [
      ...skipped.map((finding) => ({ ...finding, detail: `skipped: ${finding.detail}` })),
      ...excused,
    ],
  }
}
