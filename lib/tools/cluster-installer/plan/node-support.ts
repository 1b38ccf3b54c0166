// Decides from a Node object whether the node can use the mirror.

import { emptyServerFault, ignoresEmptyServer } from '../../../adapters/hosts-toml/k3s-rules.ts'
import type { InstallFacts, InstallFinding, KubeDistribution, KubeNode } from './facts.ts'
import { sharedRegistries } from './registry-policy.ts'
import { type ChartValues, managesHosts } from './values.ts'

const computeType = 'eks.amazonaws.com/compute-type'
/** The labels of Nodes without a host. */
const virtualNodeLabels: Readonly<Record<string, string>> = {
  [computeType]: 'fargate',
  type: 'virtual-kubelet',
}
/** Node.js has no official build for 32-bit CPUs. */
const architecturesWithoutNode = ['arm', '386']

export const isVirtual = ({ labels = {} }: KubeNode): boolean =>
  Object.entries(virtualNodeLabels).some(([key, value]) => labels[key] === value)

const isAutoMode = ({ labels }: KubeNode) => labels?.[computeType] === 'auto'

/** Whether the chart's affinity excludes the node, and so also its replacements. */
export const isExcludedByLabel = (node: KubeNode, values: ChartValues): boolean =>
  isVirtual(node) || (isAutoMode(node) && managesHosts(values))

/** The nodes that the value `nodeSelector` admits. */
export function selectedNodes(
  { nodes }: Pick<InstallFacts, 'nodes'>,
  { nodeSelector }: ChartValues,
): KubeNode[] {
  const selector = Object.entries(nodeSelector ?? {}).filter(([, value]) => value !== null)
  return nodes.filter(
    ({ labels }) => labels === undefined || selector.every(([key, value]) => labels[key] === value),
  )
}

/** Why a node cannot use the mirror with any preset. */
function obstacleOf(
  node: KubeNode,
  { defaults }: InstallFacts,
  values: ChartValues,
): InstallFinding | undefined {
  const { runtime, architecture = '' } = node
  const usesOfficialImage =
    !values.image?.repository && values.program?.nodeImage === defaults.program?.nodeImage
  if (isVirtual(node)) return { code: 'NODE_SKIPPED', detail: 'a virtual node cannot run a DaemonSet' }
  if (runtime !== '' && !runtime.startsWith('containerd:'))
    return { code: 'RUNTIME_UNSUPPORTED', detail: `the kubelet uses ${runtime} instead of containerd` }
  if (usesOfficialImage && architecturesWithoutNode.includes(architecture))
    return {
      code: 'NODE_SKIPPED',
      detail: `the Node.js image does not exist for the 32-bit architecture ${architecture}; use a 64-bit operating system`,
    }
  if (ignoresEmptyServer(runtime) && managesHosts(values) && sharedRegistries(values).includes('*'))
    return {
      code: 'PLATFORM_UNSUPPORTED',
      detail: `${emptyServerFault.message}; ${emptyServerFault.hint}, or list each registry by name under mirrors`,
    }
  if (!isAutoMode(node)) return undefined
  const detail =
    'EKS Auto Mode has no setting for a registry mirror; use a node group or Karpenter with Amazon Linux'
  return { code: 'PLATFORM_UNSUPPORTED', detail }
}

const unwritableHosts: InstallFinding = {
  code: 'PLATFORM_UNSUPPORTED',
  detail:
    "Bottlerocket's SELinux policy forbids writing hosts.toml; to configure all nodes manually instead, and share only public images, see docs/install/platforms.md#bottlerocket",
}

/** The selected nodes that cannot use the mirror with the `effective` values. */
export function unsupportedNodes(facts: InstallFacts, effective: ChartValues): InstallFinding[] {
  return selectedNodes(facts, effective).flatMap((node) => {
    const isUnwritable = node.distribution === 'bottlerocket' && managesHosts(effective)
    const finding = obstacleOf(node, facts, effective) ?? (isUnwritable ? unwritableHosts : undefined)
    return finding === undefined ? [] : { ...finding, node: node.name }
  })
}

/**
 * The nodes that decide the preset. `manageHosts` applies to all nodes, and turning it off costs every node its private images. So the
 * platforms that need that decide only if they are alone, or if the operator has turned it off.
 * @param values the operator's values over the chart's defaults
 */
export function decidingNodes(facts: InstallFacts, values: ChartValues): readonly KubeNode[] {
  const isManual = (distribution: KubeDistribution) => !managesHosts(facts.presets[distribution] ?? {})
  const usable = selectedNodes(facts, values).filter(
    (node) => obstacleOf(node, facts, values) === undefined && !facts.given.skippedNodes?.includes(node.name),
  )
  const preferred = usable.filter(({ distribution }) => isManual(distribution) !== managesHosts(values))
  return [preferred, usable].find(({ length }) => length > 0) ?? facts.nodes
}
