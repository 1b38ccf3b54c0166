import type { ContainerdPaths, InstallFacts, KubeDistribution, KubeNode } from './facts.ts'
import type { KubeObject } from './objects.ts'
import type { ChartValues } from './values.ts'

/** The fields of a Node object that the installer reads. */
export interface NodeObject {
  readonly metadata: Pick<KubeObject['metadata'], 'name' | 'labels' | 'annotations'>
  readonly status?: {
    readonly conditions?: readonly { readonly type: string; readonly status: string }[]
    readonly nodeInfo?: Readonly<Record<string, string>>
  }
}

/** Patterns for a Node's kubelet version, operating system and annotation keys. Bottlerocket also runs on EKS, so it comes first. */
const marks: readonly (readonly [KubeDistribution, RegExp])[] = [
  ['rke2', /\+rke2|\brke2\.io\/node-args/],
  ['k3s', /\+k3s|\bk3s\.io\/node-args/],
  ['k0s', /\+k0s/],
  ['talos', /\bTalos\b/],
  ['bottlerocket', /\bBottlerocket\b/],
  ['eks', /\d-eks-/],
  ['gke', /\d-gke\./],
]

export function readNode({ metadata, status }: NodeObject): KubeNode {
  const { kubeletVersion, osImage, architecture, containerRuntimeVersion = '' } = status?.nodeInfo ?? {}
  const text = [kubeletVersion, osImage, ...Object.keys(metadata.annotations ?? {})].join(' ')
  const conditions = (status?.conditions ?? [])
    .filter(({ status }) => status === 'True')
    .map(({ type }) => type)
  return {
    name: metadata.name,
    labels: metadata.labels,
    architecture,
    isReady: conditions.includes('Ready'),
    pressure: conditions.find((type) => /^(?:Disk|Memory|PID)Pressure$/.test(type)),
    runtime: containerRuntimeVersion,
    distribution: marks.find(([, mark]) => mark.test(text))?.[0] ?? 'containerd',
  }
}

/** The data directory of K3s or RKE2, if it contains this content store. */
export const rancherDataDir = (contentPath = ''): string | undefined =>
  /^(.+)\/agent\/containerd\/[^/]+$/.exec(contentPath)?.[1]

/** The most frequent item, compared by value. The first one wins a tie. */
export function mostCommon<T>(items: readonly T[]): T | undefined {
  const groups = [...Map.groupBy(items, (item) => JSON.stringify(item)).values()]
  return groups.sort((a, b) => b.length - a.length)[0]?.[0]
}

/** Uses containerd's paths if the Nodes name no distribution. */
export function distributionOf(
  nodes: readonly KubeNode[],
  paths: ContainerdPaths | undefined,
): KubeDistribution {
  const named = mostCommon(nodes.map(({ distribution }) => distribution)) ?? 'containerd'
  const dataDir = rancherDataDir(paths?.contentPath)
  if (named !== 'containerd' || dataDir === undefined) return named
  return dataDir.includes('rke2') ? 'rke2' : 'k3s'
}

/** The chart's preset, with its paths moved to the actual data directory. */
export function presetOf(
  { presets }: InstallFacts,
  distribution: KubeDistribution,
  paths: ContainerdPaths | undefined,
): ChartValues {
  const preset = presets[distribution] ?? {}
  const [usual, actual] = [preset.containerd?.contentPath, paths?.contentPath].map((path) =>
    rancherDataDir(path),
  )
  if (usual === undefined || actual === undefined) return preset
  return JSON.parse(JSON.stringify(preset), (_, value) =>
    typeof value === 'string' && value.startsWith(usual) ? actual + value.slice(usual.length) : value,
  )
}
