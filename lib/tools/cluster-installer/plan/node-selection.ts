// Decides which nodes get Starling. A few unusual nodes are skipped, so that they do not block the others.

import type { InstallFacts, InstallFinding, KubeNode } from './facts.ts'
import type { ChartValues } from './values.ts'

/** The labels of Nodes without a host, which the chart's affinity excludes. */
const virtualNodeLabels: Readonly<Record<string, string>> = {
  'eks.amazonaws.com/compute-type': 'fargate',
  type: 'virtual-kubelet',
}
/** Node.js 24 and later have no official build for 32-bit CPUs. */
const architecturesWithoutNode = ['arm', '386']

/** The problems that would make a working pod fail after the upgrade. */
const breakingCodes = ['IMAGE_UNAVAILABLE', 'IMAGE_VERSION', 'PATHS_DIFFER', 'PORT_UNAVAILABLE']

export const isVirtual = ({ labels = {} }: KubeNode): boolean =>
  Object.entries(virtualNodeLabels).some(([key, value]) => labels[key] === value)

/** The selected nodes whose Node object already shows that they cannot run Starling. */
function unsupportedNodes({ nodes, defaults }: InstallFacts, effective: ChartValues): InstallFinding[] {
  const usesOfficialImage =
    !effective.image?.repository && effective.program?.nodeImage === defaults.program?.nodeImage
  const reasonOf = (node: KubeNode): InstallFinding | undefined => {
    const { runtime, architecture = '' } = node
    if (isVirtual(node)) return { code: 'NODE_SKIPPED', detail: 'a virtual node cannot run a DaemonSet' }
    if (runtime !== '' && !runtime.startsWith('containerd:'))
      return { code: 'RUNTIME_UNSUPPORTED', detail: `the kubelet uses ${runtime} instead of containerd` }
    if (usesOfficialImage && architecturesWithoutNode.includes(architecture))
      return {
        code: 'NODE_SKIPPED',
        detail: `the Node.js image does not exist for the 32-bit architecture ${architecture}; use a 64-bit operating system`,
      }
    return undefined
  }
  const selector = Object.entries(effective.nodeSelector ?? {}).filter(([, value]) => value !== null)
  return nodes
    .filter(({ labels }) => labels === undefined || selector.every(([key, value]) => labels[key] === value))
    .flatMap((node) => {
      const finding = reasonOf(node)
      return finding === undefined ? [] : { ...finding, node: node.name }
    })
}

export interface NodeSelection {
  /** The chart's value `skippedNodes`. */
  readonly skippedNodes: readonly string[]
  /** The nodes that keep their pod despite a problem, so it may not become ready. */
  readonly excusedNodes: readonly string[]
  /** Any of these prevents the installation. */
  readonly problems: readonly InstallFinding[]
  readonly warnings: readonly InstallFinding[]
}

/**
 * Skips the nodes with problems, unless they are the majority: the cause is then probably the cluster's setup or a value. A node
 * that runs Starling is never skipped, because it may hold the only copy of an import. The upgrade stops if it would break that node.
 * @param found the problems from the inspection
 */
export function selectNodes(
  facts: InstallFacts,
  effective: ChartValues,
  found: readonly InstallFinding[],
): NodeSelection {
  const unsupported = unsupportedNodes(facts, effective)
  const failing = new Set(found.flatMap(({ node }) => node ?? []))
  const healthy = new Set(facts.inspections.keys()).difference(failing)
  const runsStarling = ({ node = '' }: InstallFinding) =>
    facts.ownPorts.has(node) && !facts.neverStarted?.has(node)
  const canSkip =
    failing.size <= healthy.size &&
    !found.some((one) => runsStarling(one) && breakingCodes.includes(one.code))
  const excused = canSkip ? found.filter(runsStarling) : []
  const skipped = [...unsupported, ...(canSkip ? found.filter((one) => !runsStarling(one)) : [])]
  // A node that this run could not inspect, such as one that is off, keeps its earlier result.
  const earlier = (facts.release?.values.skippedNodes ?? []).filter(
    (name) => healthy.size > 0 && !healthy.has(name) && facts.nodes.some((node) => node.name === name),
  )
  const names = new Set([
    ...skipped.flatMap(({ node }) => node ?? []),
    ...earlier,
    ...[facts.given.skippedNodes ?? []].flat(),
  ])
  for (const { name } of facts.nodes.filter(isVirtual)) names.delete(name)
  return {
    skippedNodes: [...names].sort(),
    excusedNodes: [...new Set(excused.flatMap(({ node }) => node ?? []))],
    problems: canSkip ? [] : found,
    warnings: [
      ...skipped.map((finding) => ({ ...finding, detail: `skipped: ${finding.detail}` })),
      ...excused,
    ],
  }
}
